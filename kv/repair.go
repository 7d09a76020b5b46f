package kv

import (
	"bytes"
	"fmt"

	"go.etcd.io/bbolt"
)

// ReadRecord returns the verified record with an ID in its plain form, from memory if it is there. So it may
// succeed although the file's copy is damaged. key is the record's key. Errors: ErrFutureRevision, ErrCompacted
// if the view has no such record, ErrClosed, *Damage.
func (v *View) ReadRecord(id, key []byte) ([]byte, error) {
	r, err := parseRevKey(id)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: invalid ID %x", ErrNoRecord, id)
	case r.main > v.rev:
		return nil, ErrFutureRevision
	case !v.reachable(key, r):
		return nil, ErrCompacted
	}
	if err := v.lostError(r); err != nil {
		return nil, err
	}

	if e := v.root.get(key); e.rev() == r && e.hasValue() {
		return e.enc(), nil
	}
	enc, ok := findPending(v.st.pending(), r)
	if ok {
		return enc, nil
	}

	err = v.st.read(func(tx *bbolt.Tx) (err error) {
		records := v.st.reader(tx)
		enc, err = v.st.fetch(&records, r, true)
		if enc == nil && err == nil {
			err = ErrCompacted
			if v.st.View().reachable(key, r) {
				err = v.st.absent(r)
			}
		}
		return withKey(err, key)
	})
	return enc, err
}

// Scrub verifies the next records of the file after the one with the ID after; nil begins with the first. It
// reads about a thousand records or one MiB, in one transaction. It returns where to continue, which is nil at
// the end, the number of bytes that it has read, and the records among them that are intact except for their
// values. It also reports those to Options.OnDamage. In a legacy file it only checks that the records can be
// decoded. Errors: ErrClosed, ErrCorrupt.
func (s *Store) Scrub(after []byte) (next []byte, bytesRead int, damaged []*Damage, err error) {
	from, err := revisionAfter(after)
	if err != nil {
		return nil, 0, nil, err
	}

	w := s.scrubbing.Swap(nil)
	if continues := w != nil && w.last.successor() == from; !continues {
		w = new(walker)
	}

	err = s.read(func(tx *bbolt.Tx) error {
		records := s.reader(tx)
		remaining := stepRecords(tx, from)
		if err := s.records.Check(tx); err != nil {
			return err
		}

		var buf, last []byte
		return w.walk(tx, from, s.check, func(r revision, id, stored []byte) (bool, error) {
			if bytesRead >= chunkBytes || remaining == 0 {
				next = bytes.Clone(last)
				return false, errStopIteration
			}

			plain, err := records.plain(r, stored, buf)
			if d := valueDamageIn(err); d != nil {
				damaged = append(damaged, d)
			} else if err != nil {
				return false, err
			} else if records.legacy && !new(record).decode(plain) {
				return false, fmt.Errorf("%w: record %v cannot be decoded", ErrCorrupt, r)
			}
			if !isSuffix(plain, stored) {
				buf = plain
			}

			bytesRead += len(id) + len(stored)
			remaining--
			last = id
			return true, nil
		})
	})
	if err != nil {
		return nil, bytesRead, nil, err
	}
	if next != nil {
		s.scrubbing.Store(w)
	}

	for _, d := range damaged {
		if r, _ := parseRevKey(d.ID); s.View().findLost(r) != nil { // its placeholder may not be written yet
			d.Kind = LostValue
		}
		_ = s.report(d) // it returns d
	}
	return next, bytesRead, damaged, nil
}

// RepairValue replaces a damaged or missing value in a checksummed file by a verified copy of the whole
// record in its plain form. It reports false, and changes nothing, if the record is intact, lost or absent.
// Errors: *Damage of kind DamagedFile; ErrNoRecord if plain is not a copy of that record.
func RepairValue(tx *bbolt.Tx, id, plain []byte) (repaired bool, err error) {
	d, err := valueDamageAt(tx, id)
	if d == nil {
		return false, err
	}

	lost, err := loadLost(tx)
	r, _ := parseRevKey(id) // valueDamageAt has checked it
	if _, listed := lost.search(r); listed || err != nil {
		return false, asDamage(err)
	}

	var e envelope
	if !e.decode(plain) || len(e.value) == 0 || !bytes.Equal(e.head(), d.Head) {
		return false, fmt.Errorf("%w: the copy is not that of key %q at revision %d", ErrNoRecord, d.Key, d.Revision)
	}

	w, err := NewRecordWriter(tx, nil)
	if err == nil {
		err = w.Put(id, plain)
	}
	return err == nil, err // replacing a record changes no digest
}

// MarkMissing replaces a damaged value in a checksummed file by a placeholder of kind MissingValue. It returns
// the stored record that it replaced. It returns nil, and changes nothing, unless the record's damage is of kind
// DamagedValue. Error: *Damage of kind DamagedFile.
func MarkMissing(tx *bbolt.Tx, id []byte) (replaced []byte, err error) {
	d, err := valueDamageAt(tx, id)
	if d == nil || d.Kind != DamagedValue {
		return nil, err
	}
	w, err := NewRecordWriter(tx, nil)
	if err != nil {
		return nil, err
	}
	replaced = bytes.Clone(w.keys.Get(id))
	return replaced, w.PutPlaceholder(d)
}

// valueDamageAt returns the damage of a record's value. It returns nil if the record is intact or absent, or
// if the file has no checksums.
func valueDamageAt(tx *bbolt.Tx, id []byte) (*Damage, error) {
	r, err := parseRevKey(id)
	if err != nil {
		return nil, fmt.Errorf("%w: invalid ID %x", ErrNoRecord, id)
	}
	records := RecordReader{tx: tx}
	stored, ok := records.find(r)
	if !ok || records.isLegacy(stored) {
		return nil, nil
	}
	err = VerifyRecord(id, stored)
	if d := valueDamageIn(err); d != nil {
		return d, nil
	}
	return nil, err
}
