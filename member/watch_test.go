package member

import (
	"context"
	"fmt"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// nextUpdate returns the next update of a stream.
func nextUpdate(ctx context.Context, t *testing.T, s *kv.Stream) kv.Update {
	t.Helper()
	for {
		u, ok, err := s.Next()
		if err != nil {
			t.Fatal(err)
		}
		if ok {
			return u
		}
		select {
		case <-s.Wake():
		case <-ctx.Done():
			t.Fatal("no update came")
		}
	}
}

func TestMember_awaitsCommits(t *testing.T) {
	f := newFixtures(t, 3)[0] // alone, so a write keeps waiting
	f.start(t)
	stream := f.NewWatchStream()
	if _, err := stream.Create(0, kv.Watch{Key: []byte("k")}); err != nil || !f.AwaitsCommits() {
		t.Errorf("a watch does not count: %v", err)
	}
	stream.Close()
	testkit.Until(t, "nothing waits", func() bool { return !f.AwaitsCommits() })

	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	writer.Go(func() { _, _ = f.Put(ctx, &pb.PutRequest{Key: []byte("k")}) })
	testkit.Until(t, "the write counts", f.AwaitsCommits)
}

func TestMember_awaitsCommitsForSerializableReaders(t *testing.T) {
	f := startCluster(t, 1)[0]
	ctx := testContext(t)
	testkit.Until(t, "nothing waits", func() bool { return !f.AwaitsCommits() })

	read := func(ctx context.Context, serializable bool) {
		t.Helper()
		if _, err := f.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: serializable}); err != nil {
			t.Fatal(err)
		}
	}

	read(ctx, false)
	read(auth.AsMember(ctx), true)
	if f.hasSerializableReaders() {
		t.Error("a linearizable read or a probe counts as a serializable reader")
	}

	read(ctx, true)
	if !f.hasSerializableReaders() || !f.AwaitsCommits() {
		t.Error("a serializable read does not count")
	}

	f.readersUntil.Add(-int64(readerTimeout))
	if f.hasSerializableReaders() {
		t.Error("a serializable read still counts after readerTimeout")
	}
}

// Watches on all members see each write once and in order, no matter which member accepted it.
func TestWatch_everyMember(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	ctx := testContext(t)

	streams := make([]*kv.Stream, len(all))
	for i, f := range all {
		streams[i] = f.NewWatchStream()
		defer streams[i].Close()
		if _, err := streams[i].Create(0, kv.Watch{Key: []byte("k"), End: []byte("l"), Start: 1}); err != nil {
			t.Fatal(err)
		}
		if u := nextUpdate(ctx, t, streams[i]); u.Kind != kv.Created || u.ID != 0 {
			t.Fatalf("got %+v, want the creation", u)
		}
	}

	const puts = 30
	for i := range puts {
		if _, err := all[i%3].Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}

	for i, s := range streams {
		for n := 0; n < puts; {
			for _, e := range nextUpdate(ctx, t, s).Events {
				if want := fmt.Sprint("k", n); string(e.Key()) != want {
					t.Fatalf("member %d: event of %q, want %q", i, e.Key(), want)
				}
				n++
			}
		}
	}

	s := streams[0]
	s.AskProgress()
	if u := nextUpdate(ctx, t, s); u.Kind != kv.Progress || u.Rev != all[0].View().KV.Rev() {
		t.Errorf("got %+v, want progress up to revision %d", u, all[0].View().KV.Rev())
	}
}
