package member

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A snapshot of any member has every write that any member acknowledged before the snapshot was
// requested.
func TestSnapshot_holdsWhatWasAcknowledged(t *testing.T) {
	parallelUnlessShort(t)
	all := startSteadyCluster(t, 3) // during an election, a snapshot holds the local state
	ctx := testContext(t)
	for i := range 20 {
		writer, source := all[i%3], all[(i+1)%3]
		resp, err := writer.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: fmt.Appendf(nil, "%d", i)})
		if err != nil {
			t.Fatal(err)
		}

		s, err := source.Snapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "db")
		data, err := io.ReadAll(s)
		if err := errors.Join(err, s.Close(), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}

		m, err := fsm.Open(fsm.Options{Path: path, Quota: 1 << 20, Log: zerolog.Nop()})
		if err != nil {
			t.Fatal(err)
		}
		if rev := m.View().KV.Rev(); rev < resp.Header.Revision {
			t.Errorf("the snapshot is of revision %d, %d was acknowledged", rev, resp.Header.Revision)
		}
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// The number of snapshots read at once is limited. A snapshot that is closed twice counts once.
func TestSnapshot_bounded(t *testing.T) {
	m := startCluster(t, 1)[0]
	ctx := testContext(t)

	var open []Snapshot
	for range maxSnapshots {
		s, err := m.Snapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, s)
	}
	if _, err := m.Snapshot(ctx); !errors.Is(err, ErrTooManySnapshots) {
		t.Errorf("one more: %v", err)
	}

	for range 2 {
		if err := open[0].Close(); err != nil {
			t.Fatal(err)
		}
	}
	s, err := m.Snapshot(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Snapshot(ctx); !errors.Is(err, ErrTooManySnapshots) {
		t.Errorf("two more after one ended: %v", err)
	}

	for _, o := range append(open, s) {
		_ = o.Close()
	}
}

// Members with the same history have the same hashes.
func TestHash_equalOnAllMembers(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	ctx := testContext(t)

	var last int64
	for i := range 30 {
		resp, err := all[i%3].Put(ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i%7)})
		if err != nil {
			t.Fatal(err)
		}
		last = resp.Header.Revision
	}

	var hashes, kvHashes []uint32
	for _, m := range all {
		if err := m.linearize(ctx); err != nil {
			t.Fatal(err)
		}
		h, err := m.Hash(ctx)
		if err != nil {
			t.Fatal(err)
		}
		k, err := m.HashKV(ctx, 0)
		if err != nil {
			t.Fatal(err)
		}
		if k.HashRevision != last || k.Header.Revision != last || h.Header.Revision != last || k.CompactRevision != -1 {
			t.Errorf("HashKV %v, Hash %v", k, h)
		}
		hashes = append(hashes, h.Hash)
		kvHashes = append(kvHashes, k.Hash)
	}

	for i := range all {
		if hashes[i] != hashes[0] || kvHashes[i] != kvHashes[0] {
			t.Errorf("hashes %x and %x", hashes, kvHashes)
		}
	}
}

// A comparison commits too. If the committer did not wait for that, it would wake a snapshot too
// early, and an idle member would never wake it again.
func TestCommitter_waitsForAnotherCommit(t *testing.T) {
	m := startCluster(t, 1)[0]
	for range 20 {
		if _, err := m.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}

		applied := m.machine.Applied()
		commitErr := make(chan error, 1)
		go func() { commitErr <- m.machine.Commit() }()
		// Wait until the concurrent commit has taken the pending changes.
		for pending := true; pending; pending, _ = m.machine.Pending() {
			runtime.Gosched()
		}

		c := newCommitter(m.Member)
		err := c.commit()
		synced, _ := m.machine.Synced().Position()
		if err := errors.Join(err, <-commitErr); err != nil || synced < applied {
			t.Fatalf("synced up to %d of %d: %v", synced, applied, err)
		}
	}
}
