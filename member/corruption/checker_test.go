package corruption

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// slowHost is a leader whose data are slow to compare. Each call of View takes 15 seconds and adds a compaction.
type slowHost struct {
	Host
	store *kv.Store
}

func (h *slowHost) Leader() uint64       { return 1 }
func (h *slowHost) DatabaseBytes() int64 { return 0 }

func (h *slowHost) View() *fsm.View {
	time.Sleep(15 * time.Second) // fake time
	b := h.store.NewBatch()
	_, _ = b.Put(&pb.PutRequest{Key: []byte("k")}, kv.None)
	_, _ = b.Compact(&pb.CompactionRequest{Revision: b.Rev()}, kv.None)
	view, _ := b.Freeze()
	return &fsm.View{KV: view, Members: &fsm.Members{}}
}

// The checker pauses after a slow comparison, so that comparisons use only a small share of the time.
func TestChecker_pausesAfterSlowComparisons(t *testing.T) {
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	host := &slowHost{}
	if err := db.View(func(tx *bbolt.Tx) (err error) { host.store, err = kv.Open(db, tx, kv.Options{}); return err }); err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		c := New(Config{ID: 1, Compacted: true}, host)
		compared := 0
		for range 60 { // an hour
			before := c.checked
			c.checkCompacted(context.Background())
			if c.checked != before {
				compared++
			}
			time.Sleep(time.Minute) // fake time
		}

		if compared < 5 || compared > 15 {
			t.Errorf("%d comparisons of 15 seconds in an hour", compared)
		}
	})
}
