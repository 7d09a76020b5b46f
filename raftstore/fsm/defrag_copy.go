package fsm

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// Records of the key bucket are verified as they are copied. The other buckets change while they
// are copied, so they are verified at the end: the new file computes its own digests, and Finish
// compares them with those of the old file.

// A progress counts what one step has copied.
type progress struct {
	records int
	read    int // bytes
	written int // more than read if values are decompressed
}

func (p *progress) add(read, written int) {
	p.records++
	p.read += read
	p.written += written
}

func (p *progress) reached(l defragLimits) bool {
	return max(p.read, p.written) >= l.bytes || p.records == l.records
}

// copy writes the next records of the old file to the new one.
func (d *Defrag) copy(from, to *bbolt.Tx) (copied int, err error) {
	var p progress
	// d.buckets[0] and d.lastKey are the bucket and key at which the next step resumes.
	for ; len(d.buckets) > 0; d.buckets, d.lastKey = d.buckets[1:], nil {
		name := d.buckets[0]
		copyRecords := d.copyBucket
		if from.Bucket(name) == nil || to.Bucket(name) == nil {
			return 0, boltfile.Damagef("bucket %q is missing", name)
		}
		if bytes.Equal(name, kv.BucketKey) {
			copyRecords = d.copyKeys
		}

		if more, err := copyRecords(from, to, &p); more || err != nil {
			return p.read, err
		}
	}
	return p.read, nil
}

// copyKeys copies the next records of the key bucket, and reports whether there are more.
func (d *Defrag) copyKeys(from, to *bbolt.Tx, p *progress) (more bool, err error) {
	w, err := kv.NewRecordWriter(to, d.compressor)
	if err != nil {
		return false, err
	}

	records := kv.NewRecordReader(from, &d.decompressor)
	more, err = d.keys.Step(from, func(id, stored []byte) (bool, error) {
		if p.reached(d.m.defrag) {
			return false, nil
		}
		if err := checkRecord(from, kv.BucketKey, id, stored); err != nil {
			return false, err
		}

		size, err := w.Copy(records, id, stored)
		p.add(len(id)+len(stored), len(id)+size)
		return true, err
	})
	if err != nil {
		return false, err
	}
	return more, w.Flush()
}

// copyBucket copies the next records of any other bucket, and reports whether there are more.
func (d *Defrag) copyBucket(from, to *bbolt.Tx, p *progress) (more bool, err error) {
	name := d.buckets[0]
	to.Bucket(name).FillPercent = 0.9 // records come in rising order, and some change later

	c := from.Bucket(name).Cursor()
	for k, v := seekAfter(c, d.lastKey); k != nil; k, v = c.Next() {
		if p.reached(d.m.defrag) {
			return true, nil
		}
		if err := checkRecord(from, name, k, v); err != nil {
			return false, err
		}
		if bytes.Compare(k, d.lastKey) <= 0 {
			return false, boltfile.Damagef("the records of bucket %q are out of order", name)
		}

		if err := digest.Put(to, name, k, v); err != nil {
			return false, fmt.Errorf("copy a record of bucket %s: %w", name, err)
		}
		p.add(len(k)+len(v), len(k)+len(v))
		d.lastKey = append(d.lastKey[:0], k...)
	}
	return false, nil
}

// checkRecord rejects a record that no state file has, before memory is allocated for it.
func checkRecord(tx *bbolt.Tx, bucket, k, v []byte) error {
	if v == nil || len(k) > bbolt.MaxKeySize || int64(len(v)) > tx.Size() {
		return boltfile.Damagef("bucket %q has a record of an invalid type or size", bucket)
	}
	return nil
}

// compareDigests checks that the new file has the records that the old one should have. The files may
// have different dictionaries.
func compareDigests(from, to *bbolt.Tx) error {
	if !digest.Enabled(from) {
		return nil
	}

	want, err := digest.TotalWithout(from, kv.BucketDictionaries)
	if err != nil {
		return err
	}
	got, err := digest.TotalWithout(to, kv.BucketDictionaries)
	if err != nil || got == want {
		return err
	}

	// The digests differ. Check whether damage in the old file is the cause.
	if err := digest.Verify(from); err != nil {
		return err
	}
	return errors.New("the new file does not match the digests of the old one")
}

// noteDamage starts the repair of damage that an error of reading a checksummed file reports. It
// returns the error for the caller.
func (m *Machine) noteDamage(f *stateFile, err error) error {
	if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind != kv.DamagedFile {
		if m.kvOptions.OnDamage != nil {
			(*m.kvOptions.OnDamage)(d)
		}
		return err
	}

	err = f.classify(err)
	if f.checksummed.Load() && m.file.Load() == f {
		return m.haltOnDamage(err)
	}
	return err
}
