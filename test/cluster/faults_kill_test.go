//go:build interop

package cluster_test

import (
	"context"
	"encoding/json"
	"flag"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	kills     = flag.Int("kills", 3, "how often TestKill ends the leader")
	blackouts = flag.Int("blackouts", 1, "how often TestKill ends all members at once")
)

// outageLimit is how soon after the leader dies a write must succeed. The test prints the usual time; bench
// failover compares it with etcd's.
const outageLimit = 15 * time.Second

// The leader dies repeatedly while clients write, then all members die at once. No acknowledged write is lost and
// no member's revision goes back.
func TestKill_leaderRepeatedlyThenAll(t *testing.T) {
	t.Parallel()
	g := newGroupOnDisk(t, 3, true)
	g.Launch()
	g.AwaitReady()

	etcdctl := toolPath(t, "etcdctl")
	for _, m := range g.Members {
		if out, err := m.Ctl(etcdctl, "put", "through", m.Name); err != nil || out != "OK\n" {
			t.Fatalf("put through %s: %q, %v", m.Name, out, err)
		}
		for _, other := range g.Members {
			if out, err := other.Ctl(etcdctl, "get", "through", "--print-value-only"); err != nil || out != m.Name+"\n" {
				t.Fatalf("get through %s: %q, %v", other.Name, out, err)
			}
		}
	}

	for _, m := range g.Members {
		watchRevision(t, m)
	}
	killLeaders(t, g, g.StartLoad(heavyLoadPause))
	for range *blackouts {
		killAll(t, g, g.StartLoad(heavyLoadPause))
	}
	wantSameOnDisk(t, g)
}

func killLeaders(t *testing.T, g *group, l *testproc.Load) {
	defer l.Stop()
	var outages []time.Duration
	for range *kills {
		leader := g.AwaitLeader()
		l.AwaitWrite(t, outageLimit) // so that a write is in flight at the kill
		leader.Proc.Kill()
		outages = append(outages, l.AwaitWrite(t, outageLimit))

		acked := l.Acknowledged()
		leader.Launch()
		leader.AwaitReady()
		// A linearizable read on it has succeeded, so it has caught up.
		acked.Verify(t, leader.Name+" after its return", leader.Client(), clientv3.WithSerializable())
		if t.Failed() {
			t.FailNow()
		}
	}

	if len(outages) == 0 {
		return
	}
	slices.Sort(outages)
	acked := l.Acknowledged()
	t.Logf("%d kills of the leader under %d acknowledged writes: next write after %v (median), %v (longest)",
		len(outages), len(acked), outages[len(outages)/2].Round(time.Millisecond), outages[len(outages)-1].Round(time.Millisecond))
}

func killAll(t *testing.T, g *group, l *testproc.Load) {
	l.AwaitWrite(t, outageLimit)
	g.Kill()
	l.Stop()
	acked := l.Acknowledged()
	highest := acked.Revision()

	g.Launch()
	g.AwaitReady()
	for _, m := range g.Members {
		serializableRev := acked.Verify(t, m.Name+" (serializable read)", m.Client(), clientv3.WithSerializable())
		linearizableRev := acked.Verify(t, m.Name+" after the restart", m.Client())
		if serializableRev < highest || linearizableRev < highest {
			t.Errorf("%s responds at revisions %d and %d, but %d was acknowledged", m.Name, serializableRev, linearizableRev, highest)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	resp, err := g.Members[0].Client().Put(ctx, "last", "")
	if err != nil || resp.Header.Revision <= highest {
		t.Errorf("put after the restart: %v, %v; revisions up to %d were acknowledged", resp, err, highest)
	}
}

// wantSameOnDisk stops all members and compares their histories with etcd's tool.
func wantSameOnDisk(t *testing.T, g *group) {
	t.Helper()
	g.AwaitReady() // so all members have caught up
	stopAll(g)
	// A write whose client gave up may reach only the members that stop last.
	common := int64(math.MaxInt64)
	for _, m := range g.Members {
		_, revision := hashOnDisk(t, m, 0)
		common = min(common, revision)
	}
	want, _ := hashOnDisk(t, g.Members[0], common)
	for _, m := range g.Members {
		if got, _ := hashOnDisk(t, m, common); got != want {
			t.Errorf("histories differ up to revision %d: %s has %d, %s %d", common, g.Members[0].Name, want, m.Name, got)
		}
	}
}

// hashOnDisk returns etcd's hash of a stopped member's history up to a revision (0 for the latest), and the
// revision that was hashed.
func hashOnDisk(t *testing.T, m *member, revision int64) (hash uint32, hashedRev int64) {
	t.Helper()
	out := mustRun(t, m.Home, conclave, "snapshot", "hashkv", filepath.Join(m.DataDir, "member", "snap", "db"),
		"--rev", strconv.FormatInt(revision, 10), "-w", "json")
	var result struct {
		Hash     uint32 `json:"hash"`
		Revision int64  `json:"hashRevision"`
	}
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		t.Fatalf("snapshot hashkv: %v: %s", err, out)
	}
	return result.Hash, result.Revision
}
