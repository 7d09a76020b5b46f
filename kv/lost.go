package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Which values are lost is part of the replicated state, because it decides the results of requests. So it
// cannot depend on what a member has in memory, in a saved index or in its key bucket. The state has a list of
// the lost records that can still be read, and the meta bucket stores it. The placeholders in the key bucket
// are for readers that have only the file.
var metaLost = []byte("conclaveLost")

// A lostRecord is a record whose value no member has.
type lostRecord struct {
	revision
	head []byte
}

func (l *lostRecord) damage() *Damage {
	return &Damage{Kind: LostValue, Revision: l.main, ID: appendRevKey(nil, l.revision), Key: encodedKey(l.head), Head: l.head}
}

// A lostList is in order of revision. It never changes.
type lostList []lostRecord

func (l lostList) search(r revision) (i int, found bool) {
	i = sort.Search(len(l), func(i int) bool { return !l[i].before(r) })
	return i, i < len(l) && l[i].revision == r
}

// with returns the list with rec added, unless it contains that revision.
func (l lostList) with(rec lostRecord) lostList {
	i, found := l.search(rec.revision)
	if found {
		return l
	}
	return slices.Concat(l[:i], lostList{rec}, l[i:])
}

// encode returns nil for an empty list.
func (l lostList) encode() (b []byte) {
	for _, rec := range l {
		b = binary.AppendUvarint(b, uint64(rec.main))
		b = binary.AppendUvarint(b, uint64(rec.sub))
		b = append(binary.AppendUvarint(b, uint64(len(rec.head))), rec.head...)
	}
	return b
}

func (l lostList) write(tx *bbolt.Tx) error { return digest.Set(tx, bucketMeta, metaLost, l.encode()) }

func loadLost(tx *bbolt.Tx) (l lostList, err error) {
	for f := (blockDecoder{b: bytes.Clone(metaValue(tx, metaLost))}); len(f.b) > 0; {
		rec := lostRecord{revision{main: int64(f.number()), sub: uint32(f.number())}, f.bytes()}
		if f.bad || !new(record).decode(rec.head) {
			return nil, fmt.Errorf("%w: %s in the meta bucket cannot be decoded", ErrCorrupt, metaLost)
		}
		l = append(l, rec)
	}
	return l, nil
}

func (s *state) findLost(r revision) *lostRecord {
	if i, found := s.lost.search(r); found {
		return &s.lost[i]
	}
	return nil
}

// lostError returns a *Damage if the value of a record is lost.
func (s *state) lostError(r revision) error {
	if rec := s.findLost(r); rec != nil {
		return s.st.report(rec.damage())
	}
	return nil
}

// Lost returns the records whose values are lost, in order of revision. A record leaves the list when a
// compaction makes it unreadable. Callers must not modify the slices.
func (v *View) Lost() []*Damage {
	all := make([]*Damage, len(v.lost))
	for i := range v.lost {
		all[i] = v.lost[i].damage()
	}
	return all
}

// reachable reports whether r is a record of key that a read or a watch may see. The answer does not depend
// on the progress of pruning.
func (s *state) reachable(key []byte, r revision) bool {
	e := s.root.get(key)
	if e == nil {
		return false
	}
	if r.main <= s.compactRev {
		kept, found := e.at(s.compactRev)
		return kept == r && (found || r.main == s.compactRev)
	}
	old := e.old()
	i := sort.Search(len(old), func(i int) bool { return !old[i].unpack().before(r) })
	inHistory := i < len(old) && old[i].unpack() == r
	return e.rev() == r || inHistory
}

// MarkLost declares the value of a record lost. id and head are those of its Damage. From then on, requests
// that need the value fail with ErrLost, even on a member that has it. The key keeps its revisions, version and
// lease, and can be overwritten or deleted. The store's revision stays, and watches get no event. MarkLost
// reports false, and changes nothing, if the record is lost already, is compacted, or never existed.
func (b *Batch) MarkLost(id, head []byte) bool {
	r, err := parseRevKey(id)
	if err != nil || r.tomb {
		return false
	}

	var rec record
	headMatches := rec.decode(head) && rec.mod == r.main
	if !headMatches || !b.reachable(rec.key, r) || b.findLost(r) != nil {
		return false
	}

	rec.value = nil
	lost := lostRecord{r, rec.encode()}
	b.changes.newlyLost = append(b.changes.newlyLost, lost)
	b.setLost(b.lost.with(lost))
	return true
}

func (b *Batch) setLost(l lostList) {
	b.lost = l
	b.changes.lost = &l
}

// forgetLost removes the records that a compaction has made unreachable from the list.
func (b *Batch) forgetLost() {
	remaining := slices.DeleteFunc(slices.Clone(b.lost), func(l lostRecord) bool { return !b.reachable(encodedKey(l.head), l.revision) })
	if len(remaining) < len(b.lost) {
		b.setLost(remaining)
	}
}

// writeLost writes the placeholders and the list.
func (c *Changes) writeLost(w *RecordWriter) error {
	if c.lost == nil {
		return nil
	}
	for i := range c.newlyLost {
		// A defragmentation may not have copied the record yet. It will copy the placeholder.
		if d := c.newlyLost[i].damage(); w.checksummed && w.keys.Get(d.ID) != nil {
			if err := w.PutPlaceholder(d); err != nil {
				return err
			}
		}
	}
	return c.lost.write(w.tx)
}

// LostIn returns the records whose values are lost in a file, as View.Lost does.
func LostIn(tx *bbolt.Tx) ([]*Damage, error) {
	lost, err := loadLost(tx)
	return (&View{state{lost: lost}}).Lost(), err
}

// RestoreLost makes lost values readable: those that the file still has, and those in copies, which has
// verified records in their plain form by ID. It ignores a copy of another record. It is only for a file from
// which a new cluster is restored: in the old one, the loss has decided the results of requests.
func RestoreLost(tx *bbolt.Tx, copies map[string][]byte) error {
	lost, err := loadLost(tx)
	if len(lost) == 0 {
		return err
	}
	w, err := NewRecordWriter(tx, nil)
	if err != nil {
		return err
	}

	var stillLost lostList
	for _, rec := range lost {
		id := appendRevKey(nil, rec.revision)
		d, err := valueDamageAt(tx, id)
		var e envelope
		if plain := copies[string(id)]; d != nil && e.decode(plain) && bytes.Equal(e.head(), rec.head) {
			err = w.Put(id, plain) // replacing a record changes no digest
		} else if d != nil {
			stillLost = append(stillLost, rec)
		}
		if err != nil {
			return err
		}
	}

	return stillLost.write(tx)
}
