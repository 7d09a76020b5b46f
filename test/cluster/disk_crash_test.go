//go:build interop

package cluster_test

import (
	"math/rand/v2"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

// Power fails on the leader's host, repeatedly, then on all hosts at once. Data that was not synced is lost,
// wholly or in part. Acknowledged writes are not.
func TestDiskRoot_crashForgetsNothingAcknowledged(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		program func(*testing.T) string
		options []string
	}{
		{"conclave", func(*testing.T) string { return conclave }, []string{"-forget"}},
		// A directory entry is durable only after the directory is synced, as in POSIX.
		{"conclaveStrictNames", func(*testing.T) string { return conclave }, []string{"-forget", "-strict-names"}},
		// etcd is the control: if both fail, the test is at fault.
		{"etcd", func(t *testing.T) string { skipUnlessEtcdControl(t); return toolPath(t, "etcd") }, []string{"-forget"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			random := seededRand(t)
			g := startDisks(t, c.program(t), c.options...)

			l := g.StartLoad(heavyLoadPause)
			for range *diskCrashes {
				crashLeader(t, g, l, random)
			}
			l.Stop()

			for range *diskCrashes {
				crashAll(t, g, g.StartLoad(heavyLoadPause), random)
			}
			wantSameOnDisk(t, g.group)
		})
	}
}

// crashDisk crashes a member's disk, which loses some or all unsynced data.
func (g *diskGroup) crashDisk(m *member, random *rand.Rand) {
	g.T.Helper()
	if random.IntN(3) == 0 {
		g.diskCommand(m, "crash", "all")
		return
	}
	g.diskCommand(m, "crash", random.Uint32())
}

func crashLeader(t *testing.T, g *diskGroup, l *testproc.Load, random *rand.Rand) {
	t.Helper()
	leader := g.AwaitLeader()
	l.AwaitWrite(t, outageLimit) // so that a write is in flight at the crash
	leader.Proc.Kill()
	g.crashDisk(leader, random)
	l.AwaitWrite(t, outageLimit)

	acked := l.Acknowledged()
	leader.Launch()
	leader.AwaitReady()
	acked.Verify(t, leader.Name+" after its return", g.client(leader), clientv3.WithSerializable())
	if t.Failed() {
		t.FailNow()
	}
}

func crashAll(t *testing.T, g *diskGroup, l *testproc.Load, random *rand.Rand) {
	t.Helper()
	l.AwaitWrite(t, outageLimit)
	g.Kill()
	for _, m := range g.Members {
		g.crashDisk(m, random)
	}

	l.Stop()
	acked := l.Acknowledged()
	highest := acked.Revision()

	g.Launch()
	g.AwaitReady()
	for i, m := range g.Members {
		if at := acked.Verify(t, m.Name+" after the restart", g.clients[i]); at < highest {
			t.Errorf("%s responds at revision %d, but %d was acknowledged", m.Name, at, highest)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
}
