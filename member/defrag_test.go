package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member/defrag"
)

// fragment writes values and compacts them, until most of each state file is free.
func fragment(t *testing.T, all []*fixture) {
	t.Helper()
	ctx := testContext(t)
	value := bytes.Repeat([]byte("v"), 100<<10)
	var revision int64
	for i := range 60 {
		resp, err := all[0].Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%3), Value: value})
		if err != nil {
			t.Fatal(err)
		}
		revision = resp.Header.Revision
	}

	for _, f := range all { // otherwise values compacted in the same commit never get into the file
		testkit.Until(t, "everything is in the file", func() bool {
			total, _, err := f.machine.Size()
			return err == nil && total > 4<<20
		})
	}

	if _, err := all[0].Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: true}); err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		testkit.Until(t, "the space is free", func() bool {
			if _, err := all[0].Put(ctx, &pb.PutRequest{Key: []byte("small")}); err != nil { // causes another commit
				t.Fatal(err)
			}
			total, inUse, err := f.machine.Size()
			return err == nil && inUse < total/2
		})
	}
}

// Only the file of the member that was asked shrinks. All callers that wait get the same
// outcome, and writes continue.
func TestDefragment_thisMemberOnly(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	fragment(t, all)

	stop := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ; i++ {
			if _, err := all[1].Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "beside%d", i%9), Value: make([]byte, 1000)}); err != nil {
				t.Errorf("concurrent put: %v", err)
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	})

	before, _, _ := all[1].machine.Size()
	peerBefore, _, _ := all[0].machine.Size()
	var requests sync.WaitGroup
	for range 3 {
		requests.Go(func() {
			if err := all[1].Defragment(testContext(t)); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()

	after, _, err := all[1].machine.Size()
	peerAfter, _, _ := all[0].machine.Size()
	if err != nil || after > before*3/4 || peerAfter < peerBefore {
		t.Errorf("%d bytes became %d, another member's %d: %v", before, after, peerAfter, err)
	}

	if err := all[1].Defragment(testContext(t)); err != nil { // again, when the old file is closed
		t.Fatal(err)
	}

	close(stop)
	writer.Wait()
	awaitSameHistory(t, all)
}

// awaitSameHistory waits until all members have the same history, and compares their hashes.
func awaitSameHistory(t *testing.T, all []*fixture) {
	t.Helper()
	if _, err := all[0].Put(testContext(t), &pb.PutRequest{Key: []byte("last")}); err != nil {
		t.Fatal(err)
	}
	rev := all[0].View().KV.Rev()
	for _, f := range all {
		testkit.Until(t, "all members have caught up", func() bool { return f.View().KV.Rev() >= rev })
		want, err := all[0].machine.HashKV(rev)
		got, err2 := f.machine.HashKV(rev)
		if err != nil || err2 != nil || got.Sum != want.Sum {
			t.Errorf("member %d has %v, %v; member %d %v, %v", f.ID(), got, err2, all[0].ID(), want, err)
		}
	}
}

// A defragmentation does not begin if the disk has no room for a copy.
func TestDefragment_noDiskSpace(t *testing.T) {
	f := newFixtures(t, 1)[0]
	f.diskFree = func(string) (int64, error) { return defrag.Margin - 1, nil }
	f.start(t)

	err := f.Defragment(testContext(t))
	if err == nil || !strings.Contains(err.Error(), "must be free") {
		t.Fatalf("without room: %v", err)
	}
	t.Log(err)
	if _, err := os.Stat(f.machine.Path() + ".defrag"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a defragmentation was started: %v", err)
	}

	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	if err := f.Defragment(canceled); !errors.Is(err, context.Canceled) {
		t.Errorf("for a client that is gone: %v", err)
	}
}

// countDefragmenting counts the members that are copying their state file.
func countDefragmenting(all []*fixture) (n int) {
	for _, f := range all {
		if _, err := os.Stat(f.machine.Path() + ".defrag"); err == nil {
			n++
		}
	}
	return n
}

// In a cluster every member frees its unused space without a request, one member at a time.
func TestDefragment_inTheBackground(t *testing.T) {
	all := newFixturesWith(t, 3, steadyElection)
	var mu sync.Mutex
	for _, f := range all {
		f.cfg.BackgroundDefrag = true
		f.cfg.DefragFree = 2 << 20
		f.diskFree = func(string) (int64, error) { return 1 << 40, nil }
	}
	for _, f := range all {
		f.start(t)
	}

	overlaps := 0
	stop := make(chan struct{})
	var monitor sync.WaitGroup
	monitor.Go(func() {
		for {
			n := min(countDefragmenting(all), countDefragmenting(all)) // the turn may pass on during one count
			mu.Lock()
			if n > 1 {
				overlaps++
			}
			mu.Unlock()
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})

	// Write 6 MB to three keys and compact after the last put, which leaves most of each file free.
	ctx := testContext(t)
	value := bytes.Repeat([]byte("v"), 100<<10)
	for i := range 60 {
		resp, err := all[0].Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%3), Value: value})
		if err != nil {
			t.Fatal(err)
		}
		if i == 59 {
			if _, err := all[0].Compact(ctx, &pb.CompactionRequest{Revision: resp.Header.Revision, Physical: true}); err != nil {
				t.Fatal(err)
			}
		}
	}

	for _, f := range all {
		testkit.Until(t, fmt.Sprintf("member %d is small", f.ID()), func() bool {
			if _, err := all[0].Put(ctx, &pb.PutRequest{Key: []byte("small")}); err != nil {
				t.Fatal(err)
			}
			total, _, err := f.machine.Size()
			return err == nil && total < 3<<20
		})
	}

	close(stop)
	monitor.Wait()
	if overlaps > 0 {
		t.Errorf("several members at once, seen %d times", overlaps)
	}
	awaitSameHistory(t, all)
}
