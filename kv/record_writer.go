package kv

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
)

// slabBytes is how much memory the sealed records of one RecordWriter share at most.
const slabBytes = 32 << 10

// A RecordWriter writes records to the key bucket within one transaction, in the form that the file has:
// with envelopes and digests if it is checksummed. It may replace records. The caller must call Flush before
// the transaction commits, and before anything else writes to the key bucket.
type RecordWriter struct {
	tx          *bbolt.Tx
	keys        *bbolt.Bucket
	values      *Compressor
	checksummed bool

	block int64
	delta digest.Sum // of block; not written yet
	// If appends is set, the bucket has no records after last.
	appends bool
	last    revision
	slab    []byte
	expect  int // bytes that will probably be written

	key [revKeyLen + 1]byte // buffer of store; bbolt copies the key
}

// NewRecordWriter returns a writer for tx. It creates the key bucket if necessary. The caller has called
// Begin of the Compressor, which may be nil.
func NewRecordWriter(tx *bbolt.Tx, values *Compressor) (*RecordWriter, error) {
	keys, err := tx.CreateBucketIfNotExists(bucketKey)
	if err != nil {
		return nil, fmt.Errorf("create bucket %s: %w", bucketKey, err)
	}
	keys.FillPercent = keyFillPercent
	return &RecordWriter{tx: tx, keys: keys, values: values, checksummed: digest.Enabled(tx), expect: slabBytes}, nil
}

// Put writes a record that is in its plain form, and that the caller has verified. The record must stay
// unchanged during the transaction.
func (w *RecordWriter) Put(id, plain []byte) error {
	r, err := parseRevKey(id)
	if err != nil {
		return err
	}
	return w.put(r, w.values.Pack(plain))
}

// PutPlaceholder writes a record without its value: a lost one if that is the kind of d, and otherwise a
// missing one. It returns d if the kind is DamagedFile, or if the file is not checksummed.
func (w *RecordWriter) PutPlaceholder(d *Damage) error {
	r, err := parseRevKey(d.ID)
	switch {
	case err != nil || d.Kind == DamagedFile || !w.checksummed:
		return d
	case d.Kind == LostValue:
		return w.seal(r, markLost, d.Head)
	}
	return w.seal(r, markMissing, d.Head)
}

// Copy verifies a record of another file and writes it. Placeholders are copied too, if this file is
// checksummed. With a Compressor, compressed values stay as they are, so this file must have the dictionaries
// of the other one. The other transaction must outlast this one. Copy returns the approximate size of the
// record in this file. Errors: as for RecordReader.Plain.
func (w *RecordWriter) Copy(from *RecordReader, id, stored []byte) (size int, err error) {
	r, err := parseRevKey(id)
	if err != nil {
		return 0, err
	}

	_, packed := unmark(stored)
	if w.checksummed && packed == (w.values != nil) && new(envelope).verify(r, stored) == nil {
		return len(stored) - envelopeLen(stored), w.storeSealed(r, stored) // sealing it again would change nothing
	}

	keepPacked := packed && w.values != nil
	var plain []byte
	switch legacy := from.isLegacy(stored); {
	case keepPacked && !legacy:
		var e envelope
		if err = e.verify(r, stored); err == nil {
			stored = e.unsealed(nil)
		}
	case !keepPacked || w.checksummed: // a legacy value gets a checksum only if it can be decompressed
		plain, err = from.plain(r, stored, nil)
	}
	if d := valueDamageIn(err); d != nil && d.Kind != DamagedValue {
		return len(d.Head), w.PutPlaceholder(d)
	}
	if err != nil {
		return 0, err
	}

	if !keepPacked {
		stored = w.values.Pack(plain)
	}
	return len(stored), w.put(r, stored)
}

// put writes a record that is in the form of a legacy file.
func (w *RecordWriter) put(r revision, legacy []byte) error {
	switch {
	case !w.checksummed:
		return w.store(r, legacy)
	case len(legacy) > 0 && legacy[0] == packedMark:
		return w.seal(r, markPacked, legacy[1:])
	}
	return w.seal(r, markPlain, legacy)
}

func (w *RecordWriter) seal(r revision, mark byte, body []byte) error {
	n := longEnvelope + len(body)
	if len(w.slab) < n {
		w.slab = make([]byte, max(n, min(w.expect, slabBytes)))
	}
	sealed, err := appendSealed(w.slab[:0:n], r, mark, body)
	if err != nil {
		return err
	}
	w.slab = w.slab[n:]
	return w.storeSealed(r, sealed)
}

func (w *RecordWriter) storeSealed(r revision, sealed []byte) error {
	if !w.has(r) {
		if err := w.enter(r); err != nil {
			return err
		}
		w.delta.Add(r.hash())
	}
	return w.store(r, sealed)
}

// has reports whether the bucket has a record that is about to be written. Appending takes one lookup
// for all records.
func (w *RecordWriter) has(r revision) bool {
	if w.appends && w.last.before(r) {
		w.last = r
		return false
	}
	var buf [revKeyLen + 1]byte
	want := appendRevKey(buf[:0], r)
	id, _ := w.keys.Cursor().Seek(want)
	if id == nil {
		w.appends = true
		w.last = r
	}
	return bytes.Equal(id, want)
}

func (w *RecordWriter) store(r revision, stored []byte) error {
	if err := w.keys.Put(appendRevKey(w.key[:0], r), stored); err != nil {
		return fmt.Errorf("write record %v: %w", r, err)
	}
	return nil
}

// drop deletes compacted records. Some may be gone already. If one is absent because of damage, its digest
// keeps counting it.
func (w *RecordWriter) drop(revs []revision) error {
	var buf [revKeyLen + 1]byte
	var ahead readahead.Window
	cursor := w.keys.Cursor()

	for _, r := range revs {
		want := appendRevKey(buf[:0], r)
		k, v := cursor.Seek(want)
		if !bytes.Equal(k, want) {
			continue
		}
		ahead.Reach(v)
		if err := cursor.Delete(); err != nil {
			return fmt.Errorf("delete compacted record %v: %w", r, err)
		}

		if w.checksummed {
			if err := w.enter(r); err != nil {
				return err
			}
			w.delta.Remove(r.hash())
		}
	}
	return nil
}

// enter makes delta that of a revision's block.
func (w *RecordWriter) enter(r revision) (err error) {
	if block := blockOf(r.main); block != w.block {
		err = w.Flush()
		w.block = block
	}
	return err
}

// Flush updates the digests. The writer may be used again.
func (w *RecordWriter) Flush() error {
	delta := w.delta
	w.delta = digest.Sum{}
	w.appends = false
	if delta == (digest.Sum{}) {
		return nil
	}
	return asDamage(digest.Adjust(w.tx, blockRow(w.block), delta))
}
