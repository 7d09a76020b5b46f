package fsm

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/kv"
)

func noThrottle() error { return nil }

// plainSnapshot saves the state of a machine in etcd's form.
func plainSnapshot(t *testing.T, m *Machine) (path string) {
	t.Helper()
	b, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	if err := b.MakePlain(noThrottle); err != nil {
		t.Fatal(err)
	}

	path = filepath.Join(t.TempDir(), "plain")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	n, err := io.Copy(f, b)
	if err = errors.Join(err, f.Close(), b.Close()); err != nil || n != b.Size() {
		t.Fatalf("%d bytes, announced %d, %v", n, b.Size(), err)
	}
	return path
}

// A snapshot in etcd's form is what a member without compressed values would send: the same records in
// all buckets, and in whole pages that bbolt can change.
func TestMakePlain_isEtcdsForm(t *testing.T) {
	t.Parallel()
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), true)
	putObjects(t, m, 1, 3000)
	i := m.Applied() + 1
	m.Command(i, 2, 0, entryOf(t, 2, i, KindPut, &pb.PutRequest{Key: []byte("long"), Value: bytes.Repeat([]byte("long"), 300_000)},
		KindPut, &pb.PutRequest{Key: bytes.Repeat([]byte("key"), 5000), Value: []byte("v")}, KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 70}))
	m.Publish()
	commit(t, m)

	path := plainSnapshot(t, m)
	nativePath := filepath.Join(t.TempDir(), "native")
	writeSnapshot(t, m, nativePath)
	native, nativeErr := InspectSnapshot(nativePath)
	plain, plainErr := InspectSnapshot(path)
	if nativeErr != nil || plainErr != nil || plain.Size < 2*native.Size {
		t.Fatalf("%+v and %+v, %v, %v", native, plain, nativeErr, plainErr)
	}
	if native.Size = plain.Size; native != plain {
		t.Errorf("the plain snapshot is %+v, the state %+v", plain, native)
	}

	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	mutateRandomly(t, db)

	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Bucket(kv.BucketDictionaries) != nil {
			t.Error("it has dictionaries")
		}
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Error(err)
	}
	closeMachine(t, m)
}

// mutateRandomly deletes and adds records in random places, so that bbolt merges and splits pages.
func mutateRandomly(t *testing.T, db *bbolt.DB) {
	t.Helper()
	rng := rand.New(rand.NewPCG(3, 3))

	for range 30 {
		err := db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(kv.BucketKey)
			c := b.Cursor()
			k, _ := c.Seek(revisionKey(rng.Int64N(3000), 0))
			for range 100 {
				if k == nil {
					break
				}
				if err := c.Delete(); err != nil {
					return err
				}
				k, _ = c.Next()
			}

			return b.Put(revisionKey(rng.Int64N(3000), 1), object(1))
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The limits for slow readers hold for a plain copy, too, while it is measured and while it is read.
func TestMakePlain_canEnd(t *testing.T) {
	m := openWithCompression(t, filepath.Join(t.TempDir(), "db"), true)
	putObjects(t, m, 1, 2000)

	b, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	err = b.MakePlain(func() error { m.EndBackups("a test"); return nil })
	if !errors.Is(err, ErrBackupEnded) {
		t.Errorf("ended while it was measured: %v", err)
	}

	if b, err = m.Backup(); err != nil {
		t.Fatal(err)
	}
	if err := b.MakePlain(noThrottle); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, b, 100_000); err != nil {
		t.Fatal(err)
	}
	m.EndBackups("a test")
	if _, err := io.Copy(io.Discard, b); !errors.Is(err, ErrBackupEnded) {
		t.Errorf("ended while it was read: %v", err)
	}

	stop := errors.New("stop")
	if b, err = m.Backup(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(b.MakePlain(func() error { return stop }), b.Close()); !errors.Is(err, stop) {
		t.Errorf("stopped by the caller: %v", err)
	}
	closeMachine(t, m)
}
