//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/test/slowhost"
	"github.com/conclave-kv/conclave/test/testproc"
)

// ElectionTimeout is that of every member.
const ElectionTimeout = 500 * time.Millisecond

// Options describe a cluster.
type Options struct {
	Members int
	Seed    uint64
	Fault   Fault
	// Etcd is the path of an etcd binary that runs instead of conclave, as a control.
	Etcd string
	// Flags are further flags for every member.
	Flags []string
	// Hold is the minimum time between the moment a fault has taken effect and its healing.
	Hold time.Duration
	// Dir, if set, is an existing directory for the members' output.
	Dir string
	// Compact, if set, replaces the rig's own request, so that the caller can record it.
	Compact func(ctx context.Context, revision int64) error
}

// Cluster is a running cluster. Inject and Stop must not run at the same time as themselves or each
// other. The other methods are safe for concurrent use.
type Cluster struct {
	t         testing.TB
	o         Options
	dir       string
	binary    string
	random    *rand.Rand
	trust     trust
	root      identity
	relays    *relays
	links     links
	quality   atomic.Pointer[slowhost.Link] // of poor links; nil while they are perfect
	endpoints []string
	all       []*member // including the removed ones
	logs      []string
	broken    bool // the start or a fault has failed
	stopped   bool

	mu    sync.Mutex
	slots []*member // the member behind each endpoint
}

// Start starts a cluster and enables authentication. The only user is root, and the store is at
// revision 1. The cluster is stopped when the test ends.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	c := &Cluster{t: t, o: o, dir: t.TempDir(), binary: o.Etcd, random: rand.New(rand.NewPCG(o.Seed, 1)), relays: newRelays()}
	c.root.user = "root"
	if o.Etcd == "" {
		c.binary = firstBinary(t, o.Fault)
	}
	t.Cleanup(c.cleanUp)
	if err := c.start(t.Context()); err != nil {
		c.broken = true
		t.Fatalf("start the cluster: %v", err)
	}
	return c
}

func (o Options) check() error {
	if least := max(1, o.Fault.MinMembers); o.Members < least {
		return fmt.Errorf("the fault %q needs %d members, not %d", o.Fault.Name, least, o.Members)
	}
	if o.Etcd != "" && o.Fault.inject != nil && !o.Fault.OnEtcd {
		return fmt.Errorf("the fault %q does not work with etcd", o.Fault.Name)
	}
	return o.Fault.Available()
}

func (c *Cluster) start(ctx context.Context) error {
	if err := c.createTrust(); err != nil {
		return err
	}

	for range c.o.Members {
		m, err := c.newMember()
		if err != nil {
			return err
		}
		c.slots = append(c.slots, m)
	}
	if c.o.Fault.mixed {
		c.mixVersions()
	}

	for i, m := range c.slots {
		m.Args = append(m.Args, "--initial-cluster", initialCluster(c.slots))
		endpoint, err := c.forward(i)
		if err != nil {
			return err
		}
		c.endpoints = append(c.endpoints, endpoint)
	}

	if err := launch(c.slots...); err != nil {
		return err
	}
	if c.o.Etcd == "" {
		if err := c.awaitFormed(ctx); err != nil {
			return err
		}
	}
	if err := awaitServing(ctx, c.slots...); err != nil {
		return err
	}

	if err := c.enableAuth(ctx); err != nil {
		return err
	}
	return awaitServing(ctx, c.slots...)
}

// awaitFormed waits until a new conclave cluster has its CAs and all of its features.
func (c *Cluster) awaitFormed(ctx context.Context) error {
	m := c.slots[0]
	if err := await(ctx, "the CAs", func(context.Context) error { return errors.Join(m.exited(), c.loadCA(m)) }); err != nil {
		return err
	}

	// The latest release serves clients before it has raised its level.
	return await(ctx, "the feature level", func(ctx context.Context) error {
		status, err := conclavepb.NewUpgradeClient(m.conn).Status(ctx, &conclavepb.UpgradeStatusRequest{})
		if err == nil && status.GetLevel() != status.GetCapable() {
			err = fmt.Errorf("level %d of %d is active", status.GetLevel(), status.GetCapable())
		}
		return err
	})
}

func (c *Cluster) enableAuth(ctx context.Context) error {
	auth := pb.NewAuthClient(c.slots[0].conn)
	return await(ctx, "authentication", func(ctx context.Context) error {
		_, err := auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "root"})
		if err == nil || errors.Is(err, rpctypes.ErrGRPCRoleAlreadyExist) {
			_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}})
		}
		if err == nil || errors.Is(err, rpctypes.ErrGRPCUserAlreadyExist) {
			_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
		}
		if err == nil {
			_, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
		}
		return err
	})
}

// members returns the current members, in the order of the endpoints.
func (c *Cluster) members() []*member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.slots)
}

// others returns the current members except the given ones.
func (c *Cluster) others(except ...*member) []*member {
	return slices.DeleteFunc(c.members(), func(m *member) bool { return slices.Contains(except, m) })
}

// Leader waits for a leader, and returns the index of its endpoint.
func (c *Cluster) Leader(ctx context.Context) (int, error) {
	members := c.members()
	leader, err := leaderAmong(ctx, members)
	return slices.Index(members, leader), err
}

// leaderAmong waits until one of the members leads, and none of them knows a later term.
func leaderAmong(ctx context.Context, members []*member) (leader *member, err error) {
	err = await(ctx, "a leader", func(ctx context.Context) error {
		leader = nil
		var term uint64
		failure := errors.New("no member leads")

		for _, m := range members {
			status, err := m.status(ctx)
			if err != nil {
				failure = err
				continue
			}

			if status.GetRaftTerm() > term {
				term = status.GetRaftTerm()
				leader = nil
			}
			if status.GetRaftTerm() == term && status.GetLeader() == status.GetHeader().GetMemberId() {
				leader = m
			}
		}

		if leader == nil {
			return failure
		}
		return nil
	})
	return leader, err
}

var crashPattern = regexp.MustCompile(`(?m)^(panic: |fatal error: |unexpected fault address).*`)

// Stop stops the members. It fails the test if one has crashed, or has exited without a reason.
func (c *Cluster) Stop() {
	if c.stopped {
		return
	}
	c.stopped = true

	members := c.members()
	for _, m := range members {
		if err := m.exited(); err != nil {
			c.t.Error(err)
			c.broken = true
		}
	}

	if c.o.Etcd != "" && !c.broken {
		c.stopEtcd(context.Background(), members) // the test's context is canceled before its cleanup
	}
	kill(c.all...)
	c.relays.close()

	for _, m := range c.all {
		if m.Process == nil {
			continue
		}

		text, err := os.ReadFile(m.Log)
		if err == nil && c.o.Etcd == "" {
			err = c.saveLog(m)
		}
		if err != nil {
			c.t.Error(err)
		}
		if line := crashPattern.Find(text); line != nil {
			c.t.Errorf("%s has crashed: %s", m.Name, line)
		}
	}
}

// stopEtcd lets etcd flush its log. The leader stops last, because it would wait for a successor.
func (c *Cluster) stopEtcd(ctx context.Context, members []*member) {
	leader, err := leaderAmong(ctx, members)
	if err != nil {
		c.t.Error(err)
		return
	}
	for _, m := range append(c.others(leader), leader) {
		if err := m.stop(); err != nil {
			c.t.Error(err)
		}
	}
}

func (c *Cluster) cleanUp() {
	c.Stop()
	for _, m := range c.all {
		if m.conn != nil {
			m.conn.Close()
		}
		if m.disk != nil {
			if err := m.disk.Close(); err != nil {
				c.t.Error(err)
			}
		}
		if text, err := os.ReadFile(m.Log); err == nil && c.t.Failed() && c.o.Dir == "" {
			c.t.Logf("the end of %s's output:\n%s", m.Name, testproc.Tail(string(text), 25))
		}
	}
}
