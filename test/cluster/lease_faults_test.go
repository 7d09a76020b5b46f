//go:build interop

package cluster_test

import (
	"syscall"
	"testing"
	"time"
)

// A leader that is paused for longer than the leases' TTL revokes none of them when it wakes
// up, because another leader renews them.
func TestLeaseFault_leaderPaused(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	leader := g.AwaitLeader()
	others := g.Others(leader)
	b := newLeaseFixture(t, g, (*leaseFixture).renew, others...)
	if err := leader.Proc.Pause(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(8 * time.Second) // longer than the shortest TTL
	if err := leader.Proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	leader.AwaitReady()
	b.verifyExpiry(others[0])
}

// All members are killed at once. The downtime does not count against any lease.
func TestLeaseFault_allKilled(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	others := g.Others(g.AwaitLeader())
	b := newLeaseFixture(t, g, (*leaseFixture).renewOnNewStreams, others...)
	g.Kill()
	time.Sleep(6 * time.Second) // longer than the shortest TTL
	g.Launch()
	g.AwaitReady()
	b.verifyExpiry(others[0])
}

// Renewals continue while the leader's disk is slow, whether or not it stays the leader. The clients keep trying
// for as long as the members consider the leases valid.
func TestDiskRoot_leasesOfASlowLeader(t *testing.T) {
	t.Parallel()
	g := startDisks(t, conclave)
	leader := g.AwaitLeader()
	others := g.Others(leader)
	b := newLeaseFixture(t, g.group, (*leaseFixture).renewOnNewStreams, others...)
	const sync = 400 * time.Millisecond
	b.diskDelay = 4 * sync // the previous entry and the revocation each wait for a running sync and their own
	g.diskCommand(leader, "delay", "sync", sync)
	b.verifyExpiry(others[0])
	g.diskCommand(leader, "release")
}

// A leader whose disk hangs is replaced.
func TestDiskRoot_leasesOfAHungLeader(t *testing.T) {
	t.Parallel()
	g := startDisks(t, conclave)
	leader := g.AwaitLeader()
	others := g.Others(leader)
	b := newLeaseFixture(t, g.group, (*leaseFixture).renew, others...)
	g.diskCommand(leader, "hang", "sync")
	b.verifyExpiry(others[0])
	g.diskCommand(leader, "release")
}
