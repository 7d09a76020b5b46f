package merge

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/repair"
)

// A query asks a file for the rows of a bucket, for values, or else for the heads of some blocks. Its
// JSON form is part of the protocol between members.
type query struct {
	File   int      `json:"file"` // 0 is the state file; the others were set aside
	Bucket string   `json:"bucket,omitempty"`
	IDs    [][]byte `json:"ids,omitempty"` // in order
	From   uint64   `json:"from,omitempty"`
	To     uint64   `json:"to,omitempty"`    // the last block
	After  []byte   `json:"after,omitempty"` // the last key of the previous response
}

// An item is a part of the response to a query. It shares no memory with the file.
//
//   - A row has its key and value. Good is set.
//   - A head has the record's ID, and a hash of its key as the value. Good says that the key bucket has it.
//   - A value has the ID. If Good, it has the verified plain record, and otherwise only its verified head.
//
// Hash is what a row or a head adds to its digest. For a value it is a checksum.
type item struct {
	Key   []byte `json:"k"`
	Value []byte `json:"v"`
	Hash  uint64 `json:"h"`
	Good  bool   `json:"g,omitempty"`
}

func newItem(key, value []byte, good bool) item {
	it := item{Key: bytes.Clone(key), Value: append([]byte{}, value...), Good: good}
	it.Hash = digest.Hash(it.Key, it.Value)
	return it
}

func byKey(a, b item) int { return bytes.Compare(a.Key, b.Key) }

// rowsOf returns the elements of leaves, in order of key.
func rowsOf(leaves ...node) (rows []item) {
	for _, n := range leaves {
		guard(func() {
			for i := range n.count {
				if key, value := n.row(i, asStored); key != nil {
					rows = append(rows, newItem(key, value, true))
				}
			}
		})
	}
	slices.SortStableFunc(rows, byKey)
	return rows
}

func valueOf(rows []item, key string) []byte {
	if i, found := slices.BinarySearchFunc(rows, item{Key: []byte(key)}, byKey); found {
		return rows[i].Value
	}
	return nil
}

// runQuery yields the response to a query in order of key, until yield returns false. v may be nil for the
// newest version.
func (f *file) runQuery(v *version, q query, yield func(item) bool) {
	if v == nil {
		v = &version{}
		if len(f.versions) > 0 {
			v = f.versions[0]
		}
	}

	afterCursor := func(key []byte) bool { return bytes.Compare(key, q.After) > 0 }
	switch {
	case q.Bucket != "":
		for _, it := range f.rows(v, q.Bucket) {
			if afterCursor(it.Key) && !yield(it) {
				return
			}
		}
	case q.IDs != nil:
		for _, id := range q.IDs {
			if !afterCursor(id) {
				continue
			}
			if it, found := f.value(v, id); found && !yield(it) {
				return
			}
		}
	default:
		for i := f.firstBlockPage(max(q.From, blockOf(q.After))); i < len(f.blockPages) && f.blockPages[i].block <= q.To; i = f.firstBlockPage(f.blockPages[i].block + 1) {
			for _, it := range f.heads(v, f.blockPages[i].block) {
				if afterCursor(it.Key) && !yield(it) {
					return
				}
			}
		}
	}
}

func (f *file) firstBlockPage(block uint64) int {
	i, _ := slices.BinarySearchFunc(f.blockPages, block, func(p blockPage, block uint64) int { return cmp.Compare(p.block, block) })
	return i
}

// storedRecord is one copy of a record whose head has verified.
type storedRecord struct {
	id     []byte
	record []byte // in the mapped file
	key    uint64 // a hash
	page   uint64
}

// block returns all copies of the records of a block, in order.
func (f *file) block(block uint64) []storedRecord {
	if len(f.cached) > 0 && blockOf(f.cached[0].id) == block {
		return f.cached
	}
	f.cached = nil
	for i := f.firstBlockPage(block); i < len(f.blockPages) && f.blockPages[i].block == block; i++ {
		page := f.blockPages[i].page
		guard(func() {
			f.node(page).records(func(id, record []byte) {
				if blockOf(id) == block {
					key, _ := kv.StoredKey(record)
					f.cached = append(f.cached, storedRecord{bytes.Clone(id), record, digest.Hash(key, nil), page})
				}
			})
		})
	}
	slices.SortFunc(f.cached, func(a, b storedRecord) int { return bytes.Compare(a.id, b.id) })
	return f.cached
}

// isLive reports whether a page is a leaf of a version's key bucket.
func (f *file) isLive(v *version, page uint64) bool {
	if v.live == nil {
		v.live = f.newSet()
		f.walk(v.buckets[string(kv.BucketKey)], func(page uint64, _ node) { v.live.Add(page) })
	}
	return v.live.Has(page)
}

func (f *file) heads(v *version, block uint64) (heads []item) {
	for _, s := range f.block(block) {
		if len(heads) == 0 || !bytes.Equal(heads[len(heads)-1].Key, s.id) {
			_, hash, _ := kv.RecordDigest(s.id) // it has verified
			heads = append(heads, item{Key: s.id, Value: binary.BigEndian.AppendUint64(nil, s.key), Hash: hash})
		}
		last := &heads[len(heads)-1]
		last.Good = last.Good || f.isLive(v, s.page)
	}
	return heads
}

// copiesOf returns the copies of a record, beginning with the one in the key bucket. Digests do not cover
// the content of records, and an unused page may contain anything, such as a part of a client's value. So the
// copies must be of the same key.
func (f *file) copiesOf(v *version, id []byte) (copies []storedRecord) {
	all := f.block(blockOf(id))
	i, _ := slices.BinarySearchFunc(all, id, func(s storedRecord, id []byte) int { return bytes.Compare(s.id, id) })
	for ; i < len(all) && bytes.Equal(all[i].id, id); i++ {
		if f.isLive(v, all[i].page) {
			copies = slices.Insert(copies, 0, all[i])
		} else {
			copies = append(copies, all[i])
		}
	}
	if len(copies) == 0 {
		return nil
	}

	first := copies[0]
	hasOtherKey := func(s storedRecord) bool { return s.key != first.key }
	if !f.isLive(v, first.page) && slices.ContainsFunc(copies, hasOtherKey) {
		return nil // nothing says which is right
	}
	return slices.DeleteFunc(copies, hasOtherKey)
}

// value returns the best copy of a record.
func (f *file) value(v *version, id []byte) (best item, found bool) {
	copies := f.copiesOf(v, id)
	for i := 0; i < len(copies) && !best.Good; i++ {
		guard(func() {
			record := bytes.Clone(copies[i].record) // the file may change, so this comes before verifying
			err := kv.VerifyRecord(id, record)
			if d := repair.ValueDamage(err); d != nil {
				best = newItem(id, d.Head, false)
				found = true
			} else if err == nil {
				if plain, err := f.reader.Plain(id, record, nil); err == nil {
					best = newItem(id, plain, true)
					found = true
				}
			}
		})
	}
	return best, found
}
