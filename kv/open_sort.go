package kv

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// sortChunk is how many records are sorted at a time while loading. Sorted keys go to the same
// part of the index one after the other. With four million keys that saves a third of the time.
// A chunk takes 28 MiB.
const sortChunk = 512 << 10

// sortChunkFor reduces sortChunk in proportion to Options.InlineBudget, down to a sixteenth.
func sortChunkFor(inlineBudget int64) int {
	return int(min(max(inlineBudget/(defaultInlineBudget/sortChunk), sortChunk/16), sortChunk))
}

// sortBytes bounds a chunk's records in bytes. They are read again after sorting, so they must stay in the page cache,
// even that of a member with 512 MiB. Much smaller chunks would make the index take more memory.
const sortBytes = 64 << 20

// minRecord is less than the size of any record in the file, in bytes.
const minRecord = 40

// A rawRecord is a record read from the file. enc begins with the key. It shares the file's
// memory, unless the record had to be encoded again. 40 bytes.
type rawRecord struct {
	enc  []byte
	main int64
	bits uint32 // sub, bitTomb, bitPacked
	sum  uint32 // checksum of the value, which is not verified yet; only in a checksummed file
}

// bitPacked marks a rawRecord whose enc lacks the value, because that is compressed, missing or lost.
const bitPacked = bitHasValue

func (u *rawRecord) key() []byte { return encodedKey(u.enc) }

func (u *rawRecord) rev() revision {
	return revision{main: u.main, sub: u.bits & maxSub, tomb: u.bits&bitTomb != 0}
}

// A sortKey represents a record while records are sorted.
type sortKey struct {
	part uint64 // part of the key: see keyPart
	i    int32  // index of the record
}

// partLen is how many bytes of a key one comparison covers.
const partLen = 7

// keyPart returns the bytes of a key from depth on as a number with the same order. The lowest
// byte says how many bytes there are, and whether the key continues after them. So a key that
// ends sorts before a key that continues with zeros.
func keyPart(key []byte, depth int) uint64 {
	rest := key[min(depth, len(key)):]
	if len(rest) > partLen {
		return binary.BigEndian.Uint64(rest)&^0xff | (partLen + 1)
	}
	var buf [8]byte
	copy(buf[:], rest)
	buf[7] = byte(len(rest))
	return binary.BigEndian.Uint64(buf[:])
}

func (k sortKey) ends() bool { return k.part&0xff <= partLen }

// sortByKey sorts by key, roughly: records that belong in one leaf of the index anyway stay as
// they are. All keys must have the same first depth bytes. Records with equal keys keep the order
// of their indexes.
func sortByKey(keys []sortKey, recs []rawRecord, depth int) {
	depth = commonPrefix(keys, recs, depth)
	for i := range keys {
		keys[i].part = keyPart(recs[keys[i].i].key(), depth)
	}
	slices.SortFunc(keys, func(a, b sortKey) int {
		if a.part != b.part {
			return cmp.Compare(a.part, b.part)
		}
		return cmp.Compare(a.i, b.i)
	})

	// Sort each run of equal parts by the next part, unless the run fits into one leaf.
	for len(keys) > leafMax {
		n := 1
		for n < len(keys) && keys[n].part == keys[0].part {
			n++
		}
		if n > leafMax && !keys[0].ends() {
			sortByKey(keys[:n], recs, depth+partLen)
		}
		keys = keys[n:]
	}
}

// commonPrefix returns the length of the prefix that all keys share. It is at least depth.
func commonPrefix(keys []sortKey, recs []rawRecord, depth int) int {
	first := recs[keys[0].i].key()
	common := len(first)
	for _, k := range keys[1:] {
		key := recs[k.i].key()
		common = min(common, len(key))
		for i := depth; i < common; i++ {
			if key[i] != first[i] {
				common = i
			}
		}
		if common <= depth {
			return depth
		}
	}
	return common
}

// insert adds a chunk of records, newest first, to the index.
func (l *loader) insert(recs []rawRecord) {
	if len(recs) == 0 {
		return
	}

	if l.keys == nil {
		l.keys = make([]sortKey, 0, len(recs))
	}
	l.keys = l.keys[:0]
	for i := range recs {
		l.keys = append(l.keys, sortKey{i: int32(i)})
	}
	sortByKey(l.keys, recs, 0)

	var path treePath
	for _, k := range l.keys {
		r := &recs[k.i]
		key := r.key()
		if !path.accepts(key) {
			l.tree.descend(key, &path)
			path.setBounds()
		}
		path.upsert(key, func(e *entry) *entry {
			if e == nil {
				return l.share(l.loadEntry(r))
			}
			return e.addOlder(r.rev())
		})
	}
}
