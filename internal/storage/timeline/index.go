package timeline

import (
	"encoding/binary"
	"errors"
	"sort"
)

// A point says that the revisions from revision up to the next point's were written in one second. A point
// that covers no revision still says that the one before was current then.
type point struct {
	revision int64
	second   int64 // since 1970; 0: the revisions have no time
}

// chunkPoints is the number of points in each stored chunk but the last. A point takes about 2 bytes.
const chunkPoints = 256

// maxSkew is how many seconds a clock may step back and still count as the same second. The clocks of two
// leaders always differ a little.
const maxSkew = 2

// Index is an immutable index. The zero value is empty.
type Index struct {
	first  uint64 // number of the first chunk
	points []point
}

// Add returns the index in which the revisions from revision on were written in a second, or at an
// unknown time if second is not positive. Revisions must not decrease. Add may be called only on the newest
// index, because the result shares its memory. It returns x if nothing changes.
func (x *Index) Add(revision, second int64) *Index {
	second = max(second, 0)
	var last int64
	if n := len(x.points); n > 0 {
		last = x.points[n-1].second
	}
	withinSkew := second > 0 && second < last && last-second <= maxSkew
	if second == last || withinSkew {
		return x
	}
	return &Index{x.first, append(x.points, point{revision, second})}
}

// Compact returns the index without the chunks that only cover revisions before revision. It returns x if
// there are none.
func (x *Index) Compact(revision int64) *Index {
	if len(x.points) <= chunkPoints || x.points[chunkPoints].revision > revision {
		return x
	}
	chunks := x.covering(revision) / chunkPoints
	return &Index{x.first + uint64(chunks), x.points[chunks*chunkPoints:]}
}

// covering returns the position of the point that covers a revision, or -1.
func (x *Index) covering(revision int64) int {
	return sort.Search(len(x.points), func(i int) bool { return x.points[i].revision > revision }) - 1
}

// end returns the number of points that were ever added.
func (x *Index) end() uint64 { return x.first*chunkPoints + uint64(len(x.points)) }

// Changes calls write for each record that differs from those of an earlier index. A nil value deletes
// the record.
func (x *Index) Changes(earlier *Index, write func(key, value []byte) error) error {
	key := func(chunk uint64) []byte { return binary.BigEndian.AppendUint64(nil, chunk) }
	for chunk := earlier.first; chunk < x.first; chunk++ {
		if err := write(key(chunk), nil); err != nil {
			return err
		}
	}

	if x.end() == earlier.end() {
		return nil
	}
	// Rewrite each chunk that has new points. A point is stored as two varint deltas from the previous one in its chunk.
	for chunk := max(x.first, earlier.end()/chunkPoints); chunk*chunkPoints < x.end(); chunk++ {
		points := x.points[(chunk-x.first)*chunkPoints:]
		var value []byte
		var last point
		for _, p := range points[:min(len(points), chunkPoints)] {
			value = binary.AppendUvarint(value, uint64(p.revision-last.revision))
			value = binary.AppendVarint(value, p.second-last.second)
			last = p
		}
		if err := write(key(chunk), value); err != nil {
			return err
		}
	}
	return nil
}

var errMalformed = errors.New("the record is malformed or out of sequence")

// Load adds a record that Changes wrote to an index that is not in use yet. Records must be loaded in the
// order of their keys.
func (x *Index) Load(key, value []byte) error {
	if len(key) != 8 || len(value) == 0 {
		return errMalformed
	}

	chunk := binary.BigEndian.Uint64(key)
	if len(x.points) == 0 {
		x.first = chunk
	}
	// The upper bound keeps the multiplication from overflowing.
	if chunk >= 1<<48 || chunk*chunkPoints != x.end() {
		return errMalformed
	}

	var p point
	for count := 0; len(value) > 0; count++ {
		revisionDelta, n := binary.Uvarint(value)
		if n <= 0 {
			return errMalformed
		}
		secondDelta, m := binary.Varint(value[n:])
		p = point{p.revision + int64(revisionDelta), p.second + secondDelta}
		valid := m > 0 && p.revision > 0 && p.second >= 0
		ordered := len(x.points) == 0 || p.revision >= x.points[len(x.points)-1].revision
		if !valid || !ordered || count == chunkPoints {
			return errMalformed
		}

		x.points = append(x.points, p)
		value = value[n+m:]
	}
	return nil
}
