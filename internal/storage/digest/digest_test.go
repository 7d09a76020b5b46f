package digest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var bucketA, bucketB = []byte("a"), []byte("b")

// withTestFile runs fn in a write transaction of a checksummed file, whose bucket a has two records.
func withTestFile(t *testing.T, fn func(tx *bbolt.Tx)) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	testkit.Must(t, db.Update(func(tx *bbolt.Tx) error {
		testkit.Must(t, Enable(tx))
		testkit.Must(t, create(tx, bucketA))
		return errors.Join(Put(tx, bucketA, []byte("k1"), []byte("v1")), Put(tx, bucketA, []byte("k2"), nil))
	}))
	testkit.Must(t, db.View(Verify))
	testkit.Must(t, db.Update(func(tx *bbolt.Tx) error { fn(tx); return nil }))
}

func create(tx *bbolt.Tx, bucket []byte) error {
	_, err := Create(tx, bucket)
	return err
}

// Existing files depend on these values.
func TestHash_isStable(t *testing.T) {
	if got := fmt.Sprintf("%x %x", Hash([]byte("key"), []byte("value")), Empty().Hash); got != "68ff88787b0879c7 e220a8397b1dcdaf" {
		t.Errorf("got %s", got)
	}
	if Hash([]byte("ab"), []byte("c")) == Hash([]byte("a"), []byte("bc")) {
		t.Error("the boundary between key and value does not count")
	}
}

func TestVerify_afterRandomWrites(t *testing.T) {
	withTestFile(t, func(tx *bbolt.Tx) {
		rng := rand.New(rand.NewPCG(1, 2))
		for range 2000 {
			bucket := [][]byte{bucketA, bucketB}[rng.IntN(2)]
			key := fmt.Append(nil, rng.IntN(10))
			testkit.Must(t, create(tx, bucket))

			switch n := rng.IntN(50); {
			case n == 0:
				testkit.Must(t, Drop(tx, bucket))
			case n < 15:
				testkit.Must(t, Delete(tx, bucket, key))
			default:
				testkit.Must(t, Put(tx, bucket, key, make([]byte, rng.IntN(3))))
			}
			testkit.Must(t, Verify(tx))
		}

		testkit.Must(t, errors.Join(Drop(tx, bucketA), Drop(tx, bucketB)))
		if total, err := total(tx); err != nil || total != (Sum{}) {
			t.Errorf("the total of an empty file is %v, %v", total, err)
		}
	})
}

// Verify finds any change that bypassed the digests, and later writes do not hide it.
func TestVerify_findsDamage(t *testing.T) {
	for name, damage := range map[string]func(tx *bbolt.Tx) error{
		"changed value":  func(tx *bbolt.Tx) error { return tx.Bucket(bucketA).Put([]byte("k1"), []byte("v0")) },
		"missing record": func(tx *bbolt.Tx) error { return tx.Bucket(bucketA).Delete([]byte("k2")) },
		"extra record":   func(tx *bbolt.Tx) error { return tx.Bucket(bucketA).Put([]byte("k3"), nil) },
		"missing bucket": func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketA) },
		"extra bucket":   func(tx *bbolt.Tx) error { _, err := tx.CreateBucket(bucketB); return err },
		"missing table":  func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketRows) },
		"missing total":  func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketTotal) },
		"missing bucket and row": func(tx *bbolt.Tx) error {
			return errors.Join(tx.DeleteBucket(bucketA), tx.Bucket(bucketRows).Delete(RowOf(bucketA)))
		},
	} {
		withTestFile(t, func(tx *bbolt.Tx) {
			testkit.Must(t, damage(tx))
			if err := Verify(tx); !errors.Is(err, ErrMismatch) {
				t.Errorf("%s: %v", name, err)
			}

			err := errors.Join(create(tx, bucketA), Put(tx, bucketA, []byte("k1"), []byte("new")), Put(tx, bucketA, []byte("k2"), nil), Delete(tx, bucketA, []byte("k3")))
			if err == nil {
				err = Verify(tx)
			}
			if !errors.Is(err, ErrMismatch) {
				t.Errorf("%s, after further writes: %v", name, err)
			}
		})
	}
}

func TestEnable_onlyForEmptyFiles(t *testing.T) {
	withTestFile(t, func(tx *bbolt.Tx) {
		testkit.Must(t, errors.Join(tx.DeleteBucket(bucketRows), tx.DeleteBucket(bucketTotal)))
		testkit.Must(t, Put(tx, bucketA, []byte("k"), nil))
		if Enable(tx) == nil || Enabled(tx) {
			t.Error("existing records got digests")
		}
	})
}
