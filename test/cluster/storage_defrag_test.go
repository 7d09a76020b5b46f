//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// fragmentDatabases writes and compacts until the state files are mostly free space.
func fragmentDatabases(t *testing.T, g *group) {
	t.Helper()
	client := g.Client()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	var last int64
	for i := range 400 {
		resp, err := client.Put(ctx, fmt.Sprintf("fill/%d", i%20), string(bytes.Repeat([]byte{byte('a' + i%26)}, 100<<10)))
		if err != nil {
			t.Fatal(err)
		}
		last = resp.Header.Revision
	}
	if _, err := client.Compact(ctx, last, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}

	for _, m := range g.Members {
		direct := m.Client()
		testkit.UntilNoError(t, 20*time.Second, m.Name+" to free its pages", func() error {
			if _, err := client.Put(ctx, "small", "x"); err != nil {
				return err
			}
			st, err := direct.Status(ctx, m.ClientURL())
			if err == nil && (st.DbSizeInUse > st.DbSize/3 || st.DbSize < 20<<20) {
				err = fmt.Errorf("%d of %d bytes are in use", st.DbSizeInUse, st.DbSize)
			}
			return err
		})
	}
}

// etcdctl and conclave defragment a cluster under load with the same output; puts do not wait for it. etcdutl
// reads the resulting file, and defragments it when the member is stopped; the member starts from that.
func TestDefrag_toolsAndLoad(t *testing.T) {
	t.Parallel()
	g := newGroupOnDisk(t, 3, false)
	g.Launch()
	g.AwaitReady()
	fragmentDatabases(t, g)

	took := regexp.MustCompile(`took [^ \n]+`)
	quiet := measureLatencies(t, g, func() { time.Sleep(3 * time.Second) })
	slowestSync := measureSyncs(t, g.Dir)
	busy := measureLatencies(t, g, func() {
		m := g.Members[0]
		theirs := m.Run(toolPath(t, "etcdctl"), "--command-timeout", "30s", "defrag", "--cluster")
		ours, err := m.Ctl(conclave, "--command-timeout", "30s", "defrag", "--cluster")
		if err != nil || took.ReplaceAllString(ours, "took") != took.ReplaceAllString(theirs, "took") || strings.Count(ours, "Finished") != 3 {
			t.Errorf("conclave says %q, etcdctl %q, %v", ours, theirs, err)
		}
	})

	t.Logf("puts: %v at baseline, %v while defragmenting three members twice", quiet, busy)
	// Other tests share the disk. On the leader and on a follower, a put can wait for an earlier sync and its own.
	if disk := slowestSync(); busy.worst > max(10*quiet.worst, time.Second)+4*disk {
		t.Errorf("a put took %v, and the slowest sync of the disk %v", busy.worst, disk)
	}

	for _, m := range g.Members {
		st, err := m.Client().Status(t.Context(), m.ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		if st.DbSize > 12<<20 {
			t.Errorf("%s has %d bytes, %d in use", m.Name, st.DbSize, st.DbSizeInUse)
		}
	}

	if out, err := g.Members[0].Ctl(conclave, "--endpoints", "127.0.0.1:1", "--command-timeout", "1s", "defrag"); err == nil || !strings.Contains(out, "Failed to defragment etcd member[127.0.0.1:1]. took ") {
		t.Errorf("a stopped member: %q, %v", out, err)
	}

	wantSameOnDisk(t, g)
	m := g.Members[0]
	before, _ := hashOnDisk(t, m, 0)
	mustRun(t, m.Home, toolPath(t, "etcdutl"), "defrag", "--data-dir", m.DataDir)
	if after, _ := hashOnDisk(t, m, 0); after != before {
		t.Errorf("got %d after etcdutl's defragmentation, want %d", after, before)
	}

	g.Launch()
	g.AwaitReady()
	if entries, err := os.ReadDir(filepath.Join(m.DataDir, "member", "snap")); err != nil || len(entries) != 1 {
		t.Errorf("beside the state file there are %v, %v", entries, err)
	}
}

// measureSyncs writes and syncs a file in dir repeatedly. stop returns the longest time that this took.
func measureSyncs(t *testing.T, dir string) (stop func() time.Duration) {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(dir, "syncs"), os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	longest := make(chan time.Duration, 1)
	go func() {
		defer file.Close()
		var maxSync time.Duration
		for ; ctx.Err() == nil; time.Sleep(lightLoadPause) {
			began := time.Now()
			if _, err := file.WriteString("x"); err != nil {
				t.Error(err)
			}
			maxSync = max(maxSync, time.Since(began))
		}
		longest <- maxSync
	}()

	stop = sync.OnceValue(func() time.Duration { cancel(); return <-longest })
	t.Cleanup(func() { stop() })
	return stop
}

// latencySummary summarizes put latencies.
type latencySummary struct{ median, p99, worst time.Duration }

// measureLatencies measures one client's puts while do runs, and until it has enough samples.
func measureLatencies(t *testing.T, g *group, do func()) latencySummary {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	client := g.Client(g.Members[0])
	var samples []time.Duration
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for i := 0; ctx.Err() == nil || i < 100; i++ {
			began := time.Now()
			if _, err := client.Put(t.Context(), fmt.Sprintf("timed/%d", i%100), strings.Repeat("v", 256)); err != nil {
				t.Errorf("put: %v", err)
				return
			}
			samples = append(samples, time.Since(began))
			time.Sleep(time.Millisecond)
		}
	}()

	do()
	cancel()
	<-ended

	slices.Sort(samples)
	if t.Failed() {
		t.FailNow()
	}
	return latencySummary{samples[len(samples)/2], samples[len(samples)*99/100], samples[len(samples)-1]}
}
