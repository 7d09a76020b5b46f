package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/pruned"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
	"github.com/conclave-kv/conclave/kv"
)

// A step of a fileScan reads about this many records or bytes. Steps are short because a Backup can stop only between
// them, and a commit may be waiting for that.
const (
	stepRecords = 1000
	stepBytes   = 1 << 20
)

// recordForm is the form in which a fileScan returns the records of the key bucket.
type recordForm int

const (
	formPlain  recordForm = iota // as etcd stores them
	formNative                   // without checksums, but compressed if they are; with the dictionaries
	formLength                   // as formNative, but without the dictionaries: enough for kv.PlainLength
	formStored                   // as they are, placeholders too; with all buckets
)

// A fileScan reads the state in one transaction, bucket by bucket. In a checksummed file it verifies
// everything that it reads: each key record before it is visited, and each bucket before its end is
// reported. So a result may be released once the scan has ended without an error. Its resident memory
// is bounded. Like bbolt, it panics on a damaged page.
type fileScan struct {
	tx   *bbolt.Tx
	form recordForm
	// onRecord gets each record. v is valid until it returns. May be nil.
	onRecord func(bucket, k, v []byte) error
	// onBucketStart and onBucketEnd get the name of each bucket. May be nil.
	onBucketStart, onBucketEnd func(bucket []byte)

	// unreadable has the records that lack an intact value. onRecord gets their heads, except in formStored.
	unreadable unreadable
	read       int64 // bytes of the file so far

	checksummed bool
	names       [][]byte // of the buckets that are left; nil before the first step
	lastKey     []byte   // last key read from the first of them; nil: none
	sum         digest.Sum
	values      kv.Decompressor
	records     *kv.RecordReader
	buf         []byte
	ahead       readahead.Window
	mapped      *boltfile.RSSLimiter
}

// start lists the buckets, and verifies the list.
func (s *fileScan) start() error {
	s.checksummed = digest.Enabled(s.tx)
	s.records = kv.NewRecordReader(s.tx, &s.values)
	s.names = [][]byte{}
	s.mapped = boltfile.NewRSSLimiter(s.tx)

	c := s.tx.Cursor()
	for name, _ := c.First(); name != nil; name, _ = c.Next() {
		if n := len(s.names); s.tx.Bucket(name) == nil || (n > 0 && bytes.Compare(name, s.names[n-1]) <= 0) {
			return boltfile.Damagef("the list of buckets is damaged")
		}
		withDictionaries := s.form == formNative && bytes.Equal(name, kv.BucketDictionaries)
		if isStateBucket(name) || withDictionaries || s.form == formStored {
			s.names = append(s.names, bytes.Clone(name))
		}
	}

	if !s.checksummed {
		return nil
	}
	err := errors.Join(digest.VerifyRows(s.tx), digest.VerifyBucket(s.tx, kv.BucketDictionaries), digest.VerifyBucket(s.tx, pruned.Bucket))
	if err != nil {
		return err
	}

	// The key bucket, and every state bucket that has a digest, must exist.
	checkListed := func(name []byte, _ digest.Sum) error {
		if isStateBucket(name) && !slices.ContainsFunc(s.names, func(n []byte) bool { return bytes.Equal(n, name) }) {
			return &digest.Error{Bucket: string(name), Detail: "it is missing"}
		}
		return nil
	}
	return errors.Join(checkListed(kv.BucketKey, digest.Sum{}), digest.Buckets(s.tx, checkListed))
}

// run runs the whole scan.
func (s *fileScan) run() error {
	for {
		if more, err := s.step(); !more {
			return err
		}
	}
}

// step reads the next records, and reports whether there are more.
func (s *fileScan) step() (more bool, err error) {
	if s.names == nil {
		if err := s.start(); err != nil {
			return false, err
		}
	}
	if len(s.names) == 0 {
		return false, nil
	}

	name := s.names[0]
	if s.lastKey == nil {
		s.sum = digest.Empty()
		if s.onBucketStart != nil {
			s.onBucketStart(name)
		}
	}

	if more, err = s.stepBucket(name); more || err != nil {
		return err == nil, err
	}

	// The bucket is complete: verify its digest before reporting its end.
	if s.checksummed && !digest.Owns(name) {
		if want, err := s.digestOf(name); err != nil || want != s.sum {
			return false, errors.Join(err, &digest.Error{Bucket: fmt.Sprintf("%.32s", name), Detail: "its records do not match their digest"})
		}
	}

	if s.onBucketEnd != nil {
		s.onBucketEnd(name)
	}
	s.names = s.names[1:]
	s.lastKey = nil
	return true, nil
}

// stepBucket reads the next records of a bucket. It reports false at the end of the bucket.
func (s *fileScan) stepBucket(name []byte) (more bool, err error) {
	isKeyBucket := bytes.Equal(name, kv.BucketKey)
	recordsLeft := stepRecords
	size := 0

	c := s.tx.Bucket(name).Cursor()
	for k, stored := seekAfter(c, s.lastKey); k != nil; k, stored = c.Next() {
		v, err := s.verifyRecord(name, isKeyBucket, k, stored)
		if err == nil && s.onRecord != nil {
			err = s.onRecord(name, k, v)
		}

		s.lastKey = append(s.lastKey[:0], k...)
		s.read += int64(len(k) + len(stored))
		s.mapped.Read(len(k) + len(stored))
		recordsLeft--
		size += len(k) + len(v)
		if err != nil || recordsLeft == 0 || size >= stepBytes {
			return true, err
		}
	}
	return false, nil
}

// digestOf returns the digest of a bucket. For the key bucket it adds up the rows that kv.RecordDigest names.
func (s *fileScan) digestOf(name []byte) (digest.Sum, error) {
	if digest.Covers(name) {
		return digest.Of(s.tx, name)
	}
	total := digest.Empty()
	err := digest.RowsFrom(s.tx, []byte("k"), []byte("k"), func(_ []byte, row digest.Sum) error { total = total.Plus(row); return nil })
	return total, err
}

// verifyRecord returns a stored record in the form of the scan.
func (s *fileScan) verifyRecord(bucket []byte, isKeyBucket bool, k, stored []byte) (v []byte, err error) {
	switch {
	case stored == nil && !s.tx.Writable():
		return nil, boltfile.Damagef("bucket %.32q contains a bucket", bucket)
	case len(k) == 0, int64(len(k)+len(stored)) > s.tx.Size(), bytes.Compare(k, s.lastKey) <= 0:
		return nil, boltfile.Damagef("bucket %.32q has a record of invalid size, or out of order", bucket)
	case !isKeyBucket:
		if s.checksummed {
			s.sum.Add(digest.Hash(k, stored))
		}
		return stored, nil
	}

	_, hash, _ := kv.RecordDigest(k) // s.records reports an invalid ID
	s.sum.Add(hash)
	s.ahead.Reach(stored)

	if s.form == formPlain {
		v, err = s.records.Plain(k, stored, s.buf)
	} else {
		v, err = s.records.Unsealed(k, stored, s.buf)
	}

	// Damage to a single value is collected, and does not stop the scan.
	if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind != kv.DamagedFile {
		s.unreadable = append(s.unreadable, d)
		v = d.Head
	} else if err != nil {
		return nil, err
	} else if n := len(v); n > 0 && &v[n-1] != &stored[len(stored)-1] { // v does not alias the mapped file, so its buffer can be reused
		s.buf = v
	}

	if s.form == formStored {
		return stored, nil
	}
	return v, nil
}

// unreadableErr returns an error that names the values without which the records are unusable in the form of the scan.
func (s *fileScan) unreadableErr() error {
	if s.form == formStored {
		return s.unreadable.ofKind(kv.DamagedValue, kv.MissingValue).err()
	}
	return s.unreadable.err()
}

// verifyFile verifies all of a checksummed file, and returns the records that lack an intact value.
func verifyFile(tx *bbolt.Tx) (unreadable, error) {
	if !digest.Enabled(tx) {
		return nil, nil
	}
	s := fileScan{tx: tx, form: formNative}
	err := s.run()
	return s.unreadable, err
}
