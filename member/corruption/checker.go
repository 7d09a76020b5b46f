package corruption

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// DefaultCompactedEvery is the default of --compact-hash-check-time.
	DefaultCompactedEvery = time.Minute
	// compareTimeout bounds one comparison, apart from the time to read the database.
	compareTimeout = 30 * time.Minute
	// pauseFactor is the minimum ratio of the pause after a comparison to its duration. So the load from
	// comparisons does not grow with the data.
	pauseFactor = 20
	// clearInterval is the time between attempts to clear the alarm of a removed member.
	clearInterval = 500 * time.Millisecond
)

// Config says when a Checker compares.
type Config struct {
	// ID and Name are this member's.
	ID   uint64
	Name string
	// AtStart enables Checker.AtStart.
	AtStart bool
	// Compacted makes the leader compare after each compaction. CompactedEvery is how often it
	// checks for a new one; 0 means a minute.
	Compacted      bool
	CompactedEvery time.Duration
	// NewestEvery is how often the leader compares all data; 0 means never.
	NewestEvery time.Duration
	// RequestTimeout bounds a transfer of leadership.
	RequestTimeout time.Duration
	// Checksummed reports whether hashing verifies this member's checksums. Nil means that it does not.
	Checksummed func() bool
	Log         zerolog.Logger
}

// A Checker compares this member's data with the others', and hashes for their comparisons.
type Checker struct {
	cfg    Config
	host   Host
	hasher hasher

	checked   int64     // newest compaction that was compared; only for compareLoop
	nextCheck time.Time // when the next compaction may be compared; only for compareLoop
	warned    bool      // remedy was logged; only for Run's goroutine
}

// New makes a Checker for a member.
func New(cfg Config, host Host) *Checker {
	if cfg.CompactedEvery <= 0 {
		cfg.CompactedEvery = DefaultCompactedEvery
	}
	return &Checker{cfg: cfg, host: host, hasher: hasher{host: host, checksummed: cfg.Checksummed, lock: make(chan struct{}, 1)}}
}

// Run compares until ctx ends, and acts on the alarms that followed.
func (c *Checker) Run(ctx context.Context) {
	var comparing sync.WaitGroup
	comparing.Go(func() { c.compareLoop(ctx) })
	defer comparing.Wait()

	tick := time.Tick(c.cfg.CompactedEvery)
	for {
		changed := c.host.Changed()
		var retry <-chan time.Time
		if c.clearRemoved(ctx) {
			retry = time.After(clearInterval)
		}
		c.stepDownIfDamaged(ctx)

		select {
		case <-changed:
		case <-tick:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// compareLoop compares, as the leader, until ctx ends.
func (c *Checker) compareLoop(ctx context.Context) {
	compacted := time.Tick(c.cfg.CompactedEvery)
	newest := time.Tick(c.cfg.NewestEvery) // nil for 0
	for {
		select {
		case <-compacted:
			if c.cfg.Compacted {
				c.checkCompacted(ctx)
			}
		case <-newest:
			c.checkNewest(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (c *Checker) isLeader() bool { return c.host.Leader() == c.cfg.ID }

// stepDownIfDamaged logs once how to repair this member if it is damaged, and transfers its
// leadership to a voter that is not.
func (c *Checker) stepDownIfDamaged(ctx context.Context) {
	if !c.host.Damaged() {
		c.warned = false
		return
	}

	if !c.warned {
		c.warned = true
		c.cfg.Log.Error().Msg(c.remedy())
	}

	if !c.isLeader() {
		return
	}
	for _, e := range c.host.View().Members.All() {
		if e.ID == c.cfg.ID || e.Learner || e.Pending {
			continue
		}
		if _, damaged := c.host.View().Alarms.Get(pb.AlarmType_CORRUPT, e.ID); damaged {
			continue
		}

		ctx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
		err := c.host.MoveLeader(ctx, e.ID)
		cancel()
		if err == nil {
			return
		}
	}
}

// remedy tells the operator how to repair this member.
func (c *Checker) remedy() string {
	return fmt.Sprintf("the data of this member (%016x) differs from that of the other members, so it rejects client requests; "+
		"rebuild it: stop it, and run \"conclave member readmit %[1]x\" on the cluster. Only after that succeeds, run \"conclave reset\" on this host, "+
		"and start with the flags that readmit prints", c.cfg.ID)
}

// clearRemoved clears the alarms of removed members, as the leader. It reports whether there were any.
func (c *Checker) clearRemoved(ctx context.Context) (found bool) {
	view := c.host.View()
	for _, a := range view.Alarms.All() {
		aboutMember := a.Type == pb.AlarmType_CORRUPT && a.Own && a.Member != wholeCluster
		if _, listed := view.Members.Get(a.Member); aboutMember && !listed {
			found = true
			if !c.isLeader() {
				break
			}
			if err := c.host.ClearAlarm(ctx, a.Type, a.Member); err != nil {
				c.cfg.Log.Warn().Err(err).Msg("failed to clear the alarm of a removed member; retrying")
			}
		}
	}
	return found
}

// checkCompacted compares the data that remain after the newest compaction, as the leader, and
// once for each compaction at most. All members have these data.
func (c *Checker) checkCompacted(ctx context.Context) {
	compacted := c.host.View().KV.CompactRev()
	began := time.Now()
	unchecked := compacted > 0 && compacted != c.checked
	if !c.isLeader() || !unchecked || began.Before(c.nextCheck) {
		return
	}
	if c.compare(ctx, compacted, compacted) {
		c.checked = compacted
	}
	c.nextCheck = time.Now().Add(pauseFactor * time.Since(began))
}

// checkNewest compares all data, as the leader.
func (c *Checker) checkNewest(ctx context.Context) {
	if !c.isLeader() || c.host.Linearize(ctx) != nil {
		return
	}
	c.compare(ctx, c.host.View().KV.Rev(), ownCompaction)
}

// timeout bounds one comparison.
func (c *Checker) timeout() time.Duration {
	return compareTimeout + wait.Reading(c.host.DatabaseBytes())
}

// compare asks all members for the hash of their history up to a revision, and raises the alarm
// for the damaged ones. If hashes differ, it asks again before it raises an alarm. It returns
// whether all members could be compared.
func (c *Checker) compare(ctx context.Context, revision, compacted int64) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()

	v := c.judge(c.HashAll(ctx, revision, false), compacted)
	if len(v.damaged) > 0 || v.split {
		recheck := c.judge(c.HashAll(ctx, revision, true), compacted)
		if !slices.Equal(recheck.damaged, v.damaged) || recheck.split != v.split {
			return false
		}
	}

	c.log(v, revision)
	for _, id := range v.damaged {
		if err := c.host.RaiseAlarm(ctx, pb.AlarmType_CORRUPT, id); err != nil {
			c.cfg.Log.Error().Err(err).Func(logging.Member("member", id)).Msg("failed to raise the alarm for a member with inconsistent data")
			return false
		}
	}
	return v.complete
}

func (c *Checker) log(v comparison, revision int64) {
	switch {
	case len(v.damaged) > 0:
		c.cfg.Log.Error().Int64("revision", revision).Strs("members", formatIDs(v.damaged)).Strs("hashes", v.hashes).
			Msg("found hash mismatch: these members differ from a majority of the voters, or from members whose checksums verify")
	case v.split:
		c.cfg.Log.Error().Int64("revision", revision).Strs("hashes", v.hashes).
			Msg("found hash mismatch without a majority, so the corrupt member cannot be identified; compare each member's data with a backup (conclave snapshot status), and remove the member that differs")
	default:
		level := zerolog.InfoLevel
		if !v.complete {
			level = zerolog.DebugLevel // it is repeated each minute until all have answered
		}
		c.cfg.Log.WithLevel(level).Int64("revision", revision).Int("members", len(v.hashes)).Bool("complete", v.complete).Msg("corruption check passed")
	}
}

func formatIDs(ids []uint64) (out []string) {
	for _, id := range ids {
		out = append(out, fmt.Sprintf("%016x", id))
	}
	return out
}
