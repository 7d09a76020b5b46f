//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/diskdamage"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// Fault is something that happens to a cluster.
type Fault struct {
	Name       string
	MinMembers int
	NeedsRoot  bool // and /dev/fuse
	OnEtcd     bool // it also works with Options.Etcd
	Compacts   bool // it compacts the history; see Options.Compact
	PoorLinks  bool // it slows the links; the caller should also write large values

	inject func(context.Context, *Cluster) error

	// What the members need from their start.
	flags    []string
	links    bool // relays between them
	clock    bool // a wall clock of their own
	released bool // the latest released binary
	mixed    bool // that binary on some members, but not all
}

var (
	shortLog = []string{"--snapshot-count", "30", "--snapshot-catchup-entries", "30"}
	// The check refuses all changes in a cluster's first five seconds.
	noReconfigCheck = []string{"--strict-reconfig-check=false"}
)

// Faults lists all faults.
var Faults = []Fault{
	{Name: "kill", MinMembers: 1, OnEtcd: true, inject: killOne},
	{Name: "kill-all", MinMembers: 3, OnEtcd: true, inject: killAll},
	{Name: "pause", MinMembers: 1, OnEtcd: true, inject: pause},
	{Name: "partition-leader", MinMembers: 3, OnEtcd: true, links: true, inject: partitionLeader},
	{Name: "partition-follower", MinMembers: 3, OnEtcd: true, links: true, inject: partitionFollower},
	{Name: "partition-one-way", MinMembers: 3, OnEtcd: true, links: true, inject: partitionOneWay},
	{Name: "partition-partial", MinMembers: 3, OnEtcd: true, links: true, inject: partitionPartial},
	{Name: "power-loss", MinMembers: 1, NeedsRoot: true, inject: powerLossOne},
	{Name: "power-loss-all", MinMembers: 3, NeedsRoot: true, inject: powerLossAll},
	{Name: "slow-disk", MinMembers: 1, NeedsRoot: true, inject: slowDisk},
	{Name: "full-disk", MinMembers: 1, NeedsRoot: true, inject: fullDisk},
	{Name: "failing-disk", MinMembers: 1, NeedsRoot: true, inject: failingDisk},
	{Name: "damaged-database", MinMembers: 3, inject: damage(diskdamage.StateFile)},
	{Name: "damaged-log", MinMembers: 3, inject: damage(diskdamage.Segment)},
	{Name: "damaged-vote", MinMembers: 3, inject: damage(diskdamage.VoteFile)},
	{Name: "clock-jump", MinMembers: 1, clock: true, inject: clockJump},
	{Name: "replace-member", MinMembers: 3, flags: noReconfigCheck, inject: replaceMember},
	{Name: "promote-learner", MinMembers: 1, flags: noReconfigCheck, inject: promoteLearner},
	{Name: "move-leader", MinMembers: 3, OnEtcd: true, inject: moveLeaderOften},
	{Name: "compaction", MinMembers: 1, OnEtcd: true, Compacts: true, inject: compaction},
	{Name: "defragment", MinMembers: 1, OnEtcd: true, inject: defragment},
	{Name: "defragment-kill", MinMembers: 1, NeedsRoot: true, inject: defragmentKill},
	{Name: "install", MinMembers: 3, flags: shortLog, inject: install},
	{Name: "install-kill", MinMembers: 3, NeedsRoot: true, flags: shortLog, inject: installKill},
	{Name: "install-kill-leader", MinMembers: 3, NeedsRoot: true, flags: shortLog, inject: installKillLeader},
	{Name: "rotate-ca", MinMembers: 1, inject: rotateCA},
	{Name: "upgrade", MinMembers: 1, released: true, inject: upgrade},
	{Name: "pause-disk", MinMembers: 3, NeedsRoot: true, inject: pauseDisk},
	{Name: "pause-disk-all", MinMembers: 1, NeedsRoot: true, inject: pauseAllDisks},
	{Name: "poor-links", MinMembers: 3, PoorLinks: true, inject: poorLinks},
	{Name: "poor-links-mixed", MinMembers: 3, PoorLinks: true, mixed: true, inject: poorLinks},
	{Name: "poor-conditions", MinMembers: 3, NeedsRoot: true, PoorLinks: true, inject: poorConditions},
	{Name: "poor-conditions-mixed", MinMembers: 3, NeedsRoot: true, PoorLinks: true, mixed: true, inject: poorConditions},
}

// FaultNamed returns a fault of Faults.
func FaultNamed(name string) (Fault, bool) {
	if i := slices.IndexFunc(Faults, func(f Fault) bool { return f.Name == name }); i >= 0 {
		return Faults[i], true
	}
	return Fault{}, false
}

// Available returns why the fault cannot be injected on this machine, or nil.
func (f Fault) Available() error {
	if f.released || f.mixed {
		if err := released.Latest.Check(); err != nil {
			return err
		}
	}

	switch {
	case f.NeedsRoot:
		return faultdisk.Available()
	case f.clock && runtime.GOARCH != "amd64":
		return errors.New("clock jumps are implemented only for amd64")
	}
	return nil
}

// errNoEffect means that the fault had no effect this time, and the cluster is intact.
var errNoEffect = errors.New("the fault had no effect")

// attempts limits the tries of a fault whose effect depends on timing.
const attempts = 5

// Inject injects the fault once, verifies that it took effect, heals it, and waits until all members
// serve. The caller should write keys meanwhile. After an error the cluster can only be stopped.
// Every fault but upgrade can be repeated.
func (c *Cluster) Inject(ctx context.Context) error {
	f := c.o.Fault
	if f.inject == nil {
		return errors.New("the cluster was started without a fault")
	}

	for attempt := 1; ; attempt++ {
		err := f.inject(ctx, c)
		missed := errors.Is(err, errNoEffect) && attempt < attempts
		if err == nil || missed {
			err = awaitServing(ctx, c.members()...)
		}

		if err != nil {
			c.broken = true
			return fmt.Errorf("inject %s: %w", f.Name, err)
		}
		if !missed {
			return nil
		}
	}
}

// hold waits while a fault is active.
func (c *Cluster) hold(ctx context.Context) error {
	return sleep(ctx, max(c.o.Hold, time.Duration(300+c.random.IntN(500))*time.Millisecond))
}

func oneOf[T any](c *Cluster, from ...T) T { return from[c.random.IntN(len(from))] }

func (c *Cluster) pick(members []*member) *member { return oneOf(c, members...) }

func (c *Cluster) leader(ctx context.Context) (*member, error) { return leaderAmong(ctx, c.members()) }

func (c *Cluster) follower(ctx context.Context) (*member, error) {
	leader, err := c.leader(ctx)
	return c.pick(c.others(leader)), err
}

// victim returns the leader in two of three cases, and otherwise a follower.
func (c *Cluster) victim(ctx context.Context) (*member, error) {
	if c.o.Members > 1 && c.random.IntN(3) == 0 {
		return c.follower(ctx)
	}
	return c.leader(ctx)
}

// continueWithout waits until the other members, if there are any, have a leader. Then it lets the
// fault last.
func (c *Cluster) continueWithout(ctx context.Context, absent ...*member) error {
	if rest := c.others(absent...); len(rest) > 0 {
		if _, err := leaderAmong(ctx, rest); err != nil {
			return err
		}
	}
	return c.hold(ctx)
}

// restartLater starts members again after the others have continued without them.
func (c *Cluster) restartLater(ctx context.Context, down ...*member) error {
	if err := c.continueWithout(ctx, down...); err != nil {
		return err
	}
	return launch(down...)
}
