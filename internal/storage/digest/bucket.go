package digest

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"
)

// bucketKey has no row of its own. Package kv writes its records, and keeps their digests.
var bucketKey = []byte("key")

// bucketPrefix begins the name of a bucket's row.
const bucketPrefix = "b"

// Empty is the digest of an empty bucket. The bucket itself counts as a record, so that its
// absence is noticed.
func Empty() Sum { return Sum{1, Hash(nil, nil)} }

// Covers reports whether a bucket has a row of its own.
func Covers(bucket []byte) bool { return !Owns(bucket) && !bytes.Equal(bucket, bucketKey) }

// RowOf returns the name of a bucket's row.
func RowOf(bucket []byte) []byte { return append([]byte(bucketPrefix), bucket...) }

// BucketOf is the inverse of RowOf. ok is false for the row of a block of revisions.
func BucketOf(row []byte) (bucket []byte, ok bool) { return bytes.CutPrefix(row, []byte(bucketPrefix)) }

func tracked(tx *bbolt.Tx, bucket []byte) bool { return Covers(bucket) && Enabled(tx) }

// Create creates a bucket if it does not exist, and returns it. Write to it with Put and Delete.
func Create(tx *bbolt.Tx, bucket []byte) (*bbolt.Bucket, error) {
	if b := tx.Bucket(bucket); b != nil {
		return b, nil
	}
	b, err := tx.CreateBucket(bucket)
	if err != nil {
		return nil, fmt.Errorf("create bucket %s: %w", bucket, err)
	}
	if !tracked(tx, bucket) {
		return b, nil
	}
	return b, Adjust(tx, RowOf(bucket), Empty())
}

// Drop deletes a bucket if it exists. It verifies the bucket first.
func Drop(tx *bbolt.Tx, bucket []byte) error {
	if tracked(tx, bucket) {
		if err := VerifyBucket(tx, bucket); err != nil {
			return err
		}
		sum, err := Of(tx, bucket)
		if err != nil {
			return err
		}
		if err := Adjust(tx, RowOf(bucket), Sum{}.Minus(sum)); err != nil {
			return err
		}
	}
	if tx.Bucket(bucket) == nil {
		return nil
	}
	return tx.DeleteBucket(bucket)
}

// Put writes a record to an existing bucket. The value must stay unchanged during the transaction.
func Put(tx *bbolt.Tx, bucket, key, value []byte) error {
	b, delta, err := removalDelta(tx, bucket, key, false)
	if err != nil {
		return err
	}
	if err := b.Put(key, value); err != nil || !tracked(tx, bucket) {
		return err
	}
	delta.Add(Hash(key, value))
	return Adjust(tx, RowOf(bucket), delta)
}

// Delete deletes a record from an existing bucket, if the record exists.
func Delete(tx *bbolt.Tx, bucket, key []byte) error {
	b, delta, err := removalDelta(tx, bucket, key, true)
	if err != nil {
		return err
	}
	if err := b.Delete(key); err != nil {
		return err
	}
	return Adjust(tx, RowOf(bucket), delta)
}

// Set creates a bucket if necessary, and puts a record into it. A nil value deletes the record.
func Set(tx *bbolt.Tx, bucket, key, value []byte) error {
	if _, err := Create(tx, bucket); err != nil {
		return err
	}
	if value == nil {
		return Delete(tx, bucket, key)
	}
	return Put(tx, bucket, key, value)
}

// removalDelta returns a bucket, and the difference that removing a record makes to its digest.
func removalDelta(tx *bbolt.Tx, bucket, key []byte, removes bool) (b *bbolt.Bucket, delta Sum, err error) {
	if err := guard(tx, bucket, key, removes); err != nil {
		return nil, delta, err
	}
	if b = tx.Bucket(bucket); b == nil {
		return nil, delta, &Error{Bucket: string(bucket), Detail: "it is missing"}
	}
	if tracked(tx, bucket) {
		if k, v := b.Cursor().Seek(key); k != nil && bytes.Equal(k, key) {
			delta.Remove(Hash(k, v))
		}
	}
	return b, delta, nil
}

// Of returns the stored digest of a bucket of a checksummed file. It is the zero Sum if the bucket
// should not exist.
func Of(tx *bbolt.Tx, bucket []byte) (Sum, error) { return Row(tx, RowOf(bucket)) }

// Buckets calls fn with the stored digest of each bucket that a checksummed file should have,
// except for the key bucket.
func Buckets(tx *bbolt.Tx, fn func(bucket []byte, sum Sum) error) error {
	prefix := []byte(bucketPrefix)
	return RowsFrom(tx, prefix, prefix, func(name []byte, sum Sum) error { return fn(name[len(prefix):], sum) })
}

// compute reads a bucket and returns the digest of its content. It also works in a file without
// digests. A missing bucket has the zero Sum.
func compute(tx *bbolt.Tx, bucket []byte) (Sum, error) {
	b := tx.Bucket(bucket)
	if b == nil {
		return Sum{}, nil
	}

	sum := Empty()
	var last []byte
	c := b.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		switch {
		case bytes.Compare(k, last) <= 0:
			return Sum{}, &Error{Bucket: string(bucket), Detail: "its records are out of order"}
		case int64(len(k)+len(v)) > tx.Size() && !tx.Writable():
			return Sum{}, &Error{Bucket: string(bucket), Detail: "a record is larger than the file"}
		case v == nil && !tx.Writable():
			return Sum{}, &Error{Bucket: string(bucket), Detail: "a record is marked as a bucket"}
		}
		sum.Add(Hash(k, v))
		last = k
	}
	return sum, nil
}

// VerifyBucket checks a bucket against its digest. It does nothing in a file without digests, or for
// a bucket that has no row of its own.
func VerifyBucket(tx *bbolt.Tx, bucket []byte) error {
	if !tracked(tx, bucket) {
		return nil
	}
	want, err := Of(tx, bucket)
	if err != nil {
		return err
	}

	got, err := compute(tx, bucket)
	problem := "its records do not match their digest"
	switch {
	case err != nil || got == want:
		return err
	case got == Sum{}:
		problem = "it is missing"
	case want == Sum{}:
		problem = "it has no digest"
	case got.Count != want.Count:
		problem = fmt.Sprintf("it has %d records, expected %d", got.Count-1, want.Count-1) // the counts include the bucket itself
	}
	return &Error{Bucket: string(bucket), Detail: problem}
}

// Verify checks the table of digests, and all buckets except for the key bucket. It does nothing in
// a file without digests.
func Verify(tx *bbolt.Tx) error {
	if !Enabled(tx) {
		return nil
	}
	if err := VerifyRows(tx); err != nil {
		return err
	}

	verified := map[string]bool{}
	err := Buckets(tx, func(bucket []byte, _ Sum) error {
		verified[string(bucket)] = true
		return VerifyBucket(tx, bucket)
	})
	if err != nil {
		return err
	}

	c := tx.Cursor()
	for name, _ := c.First(); name != nil; name, _ = c.Next() {
		if Covers(name) && !verified[string(name)] {
			return &Error{Bucket: fmt.Sprintf("%.32s", name), Detail: "it has no digest"}
		}
	}
	return nil
}

// TotalWithout returns the total of a checksummed file as if a bucket did not exist.
func TotalWithout(tx *bbolt.Tx, bucket []byte) (Sum, error) {
	total, err := total(tx)
	if err != nil {
		return Sum{}, err
	}
	row, err := Of(tx, bucket)
	if row != (Sum{}) {
		total.Remove(Hash(RowOf(bucket), row.Encode()))
	}
	return total, err
}

// Copy verifies those of the named buckets that another file has, and writes their records to tx.
func Copy(tx, from *bbolt.Tx, buckets [][]byte) error {
	for _, name := range buckets {
		source := from.Bucket(name)
		if source == nil {
			continue
		}
		if err := VerifyBucket(from, name); err != nil {
			return err
		}

		if _, err := Create(tx, name); err != nil {
			return err
		}
		// The values must outlive the transaction that they are read from.
		if err := source.ForEach(func(k, v []byte) error { return Put(tx, name, k, bytes.Clone(v)) }); err != nil {
			return err
		}
	}
	return nil
}
