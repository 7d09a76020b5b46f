package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
)

// scatteredKeys is how many keys each namespace of openScattered has.
const scatteredKeys = 100

// openScattered returns a Machine whose keys were written to 20 namespaces in turn. Their values are only
// in the file.
func openScattered(t *testing.T, quota int64) *Machine {
	t.Helper()
	m, err := Open(Options{Path: filepath.Join(t.TempDir(), "db"), Quota: quota, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeMachine(t, m) })
	m.Configure(1, 1, members(1))
	for i := range uint64(20 * scatteredKeys) {
		m.Command(i+2, 2, entryOf(t, 2, i, KindPut, &pb.PutRequest{Key: fmt.Appendf(nil, "/%02d/%03d", i%20, i/20), Value: make([]byte, 5000)}))
	}
	m.Publish()
	commit(t, m)
	return m
}

// A list does not wait for the disk at each record.
func TestMachine_listReadsAhead(t *testing.T) {
	m := openScattered(t, 2*largeQuota)
	singly := diskWaits(t, m, func() (err error) {
		for i := 0; i < scatteredKeys && err == nil; i++ {
			_, err = m.View().KV.Range(&pb.RangeRequest{Key: fmt.Appendf(nil, "/07/%03d", i)})
		}
		return err
	})
	if singly < scatteredKeys {
		t.Skipf("the temporary directory keeps files in memory: %d waits for the disk", singly)
	}
	waits := diskWaits(t, m, func() error {
		resp, err := m.View().KV.Range(&pb.RangeRequest{Key: []byte("/07/"), RangeEnd: []byte("/070")})
		if len(resp.GetKvs()) != scatteredKeys {
			t.Errorf("%d keys", len(resp.GetKvs()))
		}
		return err
	})
	if waits > singly/4 {
		t.Errorf("%d waits for the disk, and %d for the same keys one at a time", waits, singly)
	}
}

func TestWalk_leafOf(t *testing.T) {
	err := openScattered(t, 64<<20).file.Load().view(func(tx *bbolt.Tx) error {
		w, keys := walkOf(tx), tx.Bucket(kv.BucketKey)
		root := uint64(keys.Root())
		height := w.height(root)
		if height < 2 {
			t.Errorf("%d levels of branches", height)
		}
		err := keys.ForEach(func(k, _ []byte) error {
			leaf := w.leafOf(root, height, k)
			if leaf == nil || !bytes.Contains(leaf[:contentEnd(leaf, flagLeaf)], k) {
				return fmt.Errorf("the leaf of %x does not have it", k)
			}
			return nil
		})
		// Each field of the root and of its first element may be damaged.
		at := int64(root) * w.pageSize
		w.data = slices.Clone(w.data)
		for i := at; i < at+pageHeader+elementSize; i += 2 {
			intact := binary.NativeEndian.Uint16(w.data[i:])
			for _, damaged := range []uint16{0, uint16(root), 0xFFFF} {
				binary.NativeEndian.PutUint16(w.data[i:], damaged)
				if leaf := w.leafOf(root, height, nil); leaf != nil && int64(len(leaf)) != w.pageSize {
					t.Errorf("%#x at %d: a leaf of %d bytes", damaged, i-at, len(leaf))
				}
			}
			binary.NativeEndian.PutUint16(w.data[i:], intact)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
