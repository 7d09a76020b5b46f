package member

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/corruption"
)

// A saved snapshot can be restored, and has the keys of the members.
func TestSaveSnapshot_restored(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 3)[1]
	ctx := testContext(t)
	for _, k := range []string{"a", "b", "a"} {
		if _, err := m.Put(ctx, &pb.PutRequest{Key: []byte(k), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := m.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("b")}); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	path := filepath.Join(dir, "snapshot")
	found, err := m.SaveSnapshot(ctx, path)
	if rev := m.View().KV.Rev(); err != nil || found.Revision != rev || found.Keys != 2 { // startCluster writes a key too
		t.Fatalf("the snapshot has %+v, %v; want two keys at revision %d", found, err, rev)
	}
	if err := m.TrySnapshot(ctx, path, filepath.Join(dir, "tried")); err != nil {
		t.Error(err)
	}

	if _, err := m.SaveSnapshot(ctx, filepath.Join(dir, "none", "x")); err == nil {
		t.Error("saved in a directory that is not there")
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
		t.Errorf("left: %v, %v", entries, err)
	}
}

// A snapshot of an empty store is compared at the revision that it was saved at, though there are
// keys by then.
func TestTrySnapshot_empty(t *testing.T) {
	m := newFixtures(t, 1)[0]
	m.start(t)
	ctx := testContext(t)
	path := filepath.Join(t.TempDir(), "snapshot")
	if found, err := m.SaveSnapshot(ctx, path); err != nil || found.StoreRevision != 1 || found.Revision != 0 {
		t.Fatalf("it has %+v, %v", found, err)
	}
	if _, err := m.Put(ctx, &pb.PutRequest{Key: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	if err := m.TrySnapshot(ctx, path, filepath.Join(t.TempDir(), "tried")); err != nil {
		t.Error(err)
	}
}

// A call between members has 30 seconds by default. A hash of a few gigabytes takes longer.
func TestTrySnapshot_waitsLongerForALargerDatabase(t *testing.T) {
	all := startCluster(t, 3)
	m := all[0]
	ctx := testContext(t)
	for i := range 160 {
		if _, err := m.Put(ctx, &pb.PutRequest{Key: []byte{byte(i)}, Value: make([]byte, 128<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "snapshot")
	if _, err := m.SaveSnapshot(ctx, path); err != nil {
		t.Fatal(err)
	}

	for _, peer := range all {
		peer.mesh.Handle(kindHashKV, func(ctx context.Context, from uint64, request []byte) ([]byte, error) {
			if deadline, _ := ctx.Deadline(); time.Until(deadline) <= hashTimeout {
				return nil, context.DeadlineExceeded
			}
			return peer.handleHash(ctx, from, request)
		})
	}
	if err := m.TrySnapshot(t.Context(), path, filepath.Join(t.TempDir(), "tried")); err != nil {
		t.Error(err)
	}
}

// A majority of the voters decides, whether they answer or not.
func TestCheckMajorityHash(t *testing.T) {
	snapshotHash := kv.Hash{Sum: 1, Revision: 9, CompactRev: 5}
	voter := func(sum uint32, compacted int64) corruption.Hashed {
		return corruption.Hashed{Voter: true, Hash: kv.Hash{Sum: sum, Revision: 9, CompactRev: compacted}}
	}
	unreachable := corruption.Hashed{Voter: true, Err: errors.New("gone")}
	learner := corruption.Hashed{Hash: kv.Hash{Sum: 2, CompactRev: 5}}

	for name, tt := range map[string]struct {
		all           []corruption.Hashed
		good, differs bool
	}{
		"all":               {[]corruption.Hashed{voter(1, 5), voter(1, 5), voter(1, 5)}, true, false},
		"two of three":      {[]corruption.Hashed{voter(1, 5), voter(2, 5), voter(1, 5)}, true, false},
		"one of three":      {[]corruption.Hashed{voter(1, 5), unreachable, unreachable}, false, false},
		"another":           {[]corruption.Hashed{voter(2, 5), voter(2, 5), unreachable}, false, true},
		"compacted":         {[]corruption.Hashed{voter(2, 6), voter(2, 6), voter(1, 5)}, false, false},
		"learners are none": {[]corruption.Hashed{voter(1, 5), learner, learner}, true, false},
	} {
		err := checkMajorityHash(snapshotHash, tt.all)
		if (err == nil) != tt.good || errors.Is(err, ErrSnapshotDiffers) != tt.differs {
			t.Errorf("%s: %v", name, err)
		}
	}
}
