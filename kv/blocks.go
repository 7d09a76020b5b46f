package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/readahead"
)

// A checksummed file has a digest for each block of main revisions that has records. The digest covers
// which records exist; their envelopes cover what they contain. A reader that relies on the absence of
// records reads the IDs of whole blocks, and compares them with the digests.
const (
	blockShift  = 7 // a block has 128 main revisions
	blockPrefix = 'k'
	blockRowLen = 9
	noBlock     = math.MaxInt64 // after all blocks
)

func blockOf(main int64) int64 { return max(main, 0) >> blockShift }

func blockRow(block int64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, blockRowLen), blockPrefix), uint64(block))
}

// RecordDigest returns the name of the digest that covers a record, and the record's hash in it. Names
// begin with 'k', and sort like the records. Error: ErrCorrupt.
func RecordDigest(id []byte) (row []byte, hash uint64, err error) {
	r, err := parseRevKey(id)
	if err != nil {
		return nil, 0, err
	}
	return blockRow(blockOf(r.main)), r.hash(), nil
}

var errStopIteration = errors.New("no more rows or records are needed")

// verifyBlocks checks that found is the digest of a block, and that the following blocks before end
// are empty. Error: *Damage.
func verifyBlocks(tx *bbolt.Tx, block, end int64, found digest.Sum) error {
	var want digest.Sum
	err := digest.RowsFrom(tx, []byte{blockPrefix}, blockRow(block), func(name []byte, sum digest.Sum) error {
		if len(name) != blockRowLen {
			return &digest.Error{Detail: "the name of a row is invalid"}
		}
		switch at := int64(binary.BigEndian.Uint64(name[1:])); {
		case at == block:
			want = sum
			return nil
		case at < end:
			return damagedBlock(at, digest.Sum{}, sum)
		}
		return errStopIteration
	})

	if err != nil && !errors.Is(err, errStopIteration) {
		return asDamage(err)
	}
	if found != want {
		return damagedBlock(block, found, want)
	}
	return nil
}

func damagedBlock(block int64, found, want digest.Sum) *Damage {
	first := block << blockShift
	return &Damage{Revision: first, cause: fmt.Errorf("%w: the records of revisions %d to %d do not match their digest: found %d, expected %d",
		ErrCorrupt, first, first+1<<blockShift-1, found.Count, want.Count)}
}

// A visitor gets a record of the key bucket, and reports whether it wants the next one.
type visitor func(r revision, id, stored []byte) (more bool, err error)

// A walker remembers what it has read of the block in which it paused. Its next walk must begin after the last
// record. That walk reads the block again only if a commit has changed it.
type walker struct {
	last        revision
	found, want digest.Sum
	ahead       readahead.Window
}

// walk calls visit for the records from a revision on, in order. In a checksummed file it also verifies
// that these are exactly the records that were written. It knows that only at its end, so nothing that visit
// got may be used after an error. check is Store.check. If visit returns errStopIteration, the walk pauses before
// that record, and what visit got is not verified until a later walk of w has ended without a pause.
func (w *walker) walk(tx *bbolt.Tx, from revision, check func(main int64) error, visit visitor) error {
	verify := digest.Enabled(tx)
	start := from
	block := blockOf(from.main)
	found := digest.Sum{}
	if verify {
		start = revision{main: block << blockShift}
	}

	more := true
	last := revision{main: start.main - 1, sub: maxSub}
	// Resume a paused walk if its block is unchanged.
	if paused := w.found.Count > 0 && w.want.Count > 0; paused && blockOf(w.last.main) == block && digestOf(tx, block) == w.want {
		start = from
		last = w.last
		found = w.found
	}
	if err := check(start.main); err != nil {
		return err
	}

	var id, stored []byte
	var c *bbolt.Cursor
	if keys := tx.Bucket(bucketKey); keys != nil {
		c = keys.Cursor()
		id, stored = c.Seek(appendRevKey(nil, start))
	}

	// After visit has stopped, a verifying walk still reads to the end of the block, to complete its digest.
	for ; id != nil; id, stored = c.Next() {
		r, err := parseRevKey(id)
		if err == nil && verify && !last.before(r) {
			err = damagedRecord(r, "is out of order")
		}
		if err == nil && verify && blockOf(r.main) != block {
			if !more {
				break
			}
			err = verifyBlocks(tx, block, blockOf(r.main), found)
			block = blockOf(r.main)
			found = digest.Sum{}
		}

		if err == nil && more && !r.before(from) {
			w.ahead.Reach(stored) // only here: a replay reads the rest of the block again in each step
			more, err = visit(r, id, stored)
		}
		if errors.Is(err, errStopIteration) {
			*w = walker{last: last, found: found, want: digestOf(tx, block), ahead: w.ahead}
			return nil
		}
		if err != nil || (!more && !verify) {
			return err
		}

		if r.main != last.main {
			if err := check(r.main); err != nil {
				return err
			}
		}
		found.Add(r.hash())
		last = r
	}

	switch {
	case !verify:
		return nil
	case more:
		return verifyBlocks(tx, block, noBlock, found)
	}
	return verifyBlocks(tx, block, block+1, found)
}

func digestOf(tx *bbolt.Tx, block int64) digest.Sum {
	sum, _ := digest.Row(tx, blockRow(block)) // zero if the file has no digests; verifyBlocks reports damage
	return sum
}

// stepRecords returns how many records one of several walks should visit. Each walk may read the IDs of its
// whole block, so a very large block must not take many walks.
func stepRecords(tx *bbolt.Tx, from revision) int {
	return max(chunkRecords, int(min(digestOf(tx, blockOf(from.main)).Count/16, math.MaxInt32)))
}

// successor returns the first revision after r.
func (r revision) successor() revision {
	if r.sub == maxSub {
		return revision{main: r.main + 1}
	}
	return revision{main: r.main, sub: r.sub + 1}
}

// WalkRecords calls visit for the records of the key bucket that follow the one with the ID after, until
// visit returns false. A nil ID begins with the first record. In a checksummed file it verifies that no
// record is absent, out of place or left over; a RecordReader verifies the records themselves. Nothing that
// visit got may be released before WalkRecords has returned nil. Errors: ErrCorrupt, those of visit.
func WalkRecords(tx *bbolt.Tx, after []byte, visit func(id, stored []byte) (more bool, err error)) error {
	from, err := revisionAfter(after)
	if err != nil {
		return err
	}
	return new(walker).walkFile(tx, from, func(_ revision, k, v []byte) (bool, error) { return visit(k, v) })
}

// walkFile is walk for a file whose pages are checked.
func (w *walker) walkFile(tx *bbolt.Tx, from revision, visit visitor) error {
	err := w.walk(tx, from, func(int64) error { return nil }, visit)
	if err != nil && digest.Enabled(tx) {
		return asDamage(err)
	}
	return err
}

// A RecordWalk reads the key bucket as WalkRecords does, but in steps with a transaction each. A block can have
// hundreds of megabytes, and each call of WalkRecords would read all of its IDs again. The zero value begins with
// the first record.
type RecordWalk struct {
	walker walker
	from   revision
}

// Step calls visit for the next records, until visit declines one by returning false. The next Step begins with that
// record. The walk is verified only when a Step has reported that there are no more. Errors as for WalkRecords.
func (w *RecordWalk) Step(tx *bbolt.Tx, visit func(id, stored []byte) (taken bool, err error)) (more bool, err error) {
	err = w.walker.walkFile(tx, w.from, func(r revision, id, stored []byte) (bool, error) {
		taken, err := visit(id, stored)
		switch {
		case err != nil:
			return false, err
		case !taken:
			more = true
			return false, errStopIteration
		}
		w.from = r.successor()
		return true, nil
	})
	return more, err
}

func revisionAfter(id []byte) (revision, error) {
	if id == nil {
		return revision{}, nil
	}
	r, err := parseRevKey(id)
	return r.successor(), err
}

// A backwardCheck verifies the digests for a reader that goes from the newest record to older ones.
type backwardCheck struct {
	tx         *bbolt.Tx
	last       revision
	block, end int64 // end is the block that was read before
	found      digest.Sum
}

func newBackwardCheck(tx *bbolt.Tx) *backwardCheck {
	return &backwardCheck{tx: tx, last: revision{main: math.MaxInt64}, block: noBlock}
}

func (c *backwardCheck) add(r revision) error {
	if !r.before(c.last) {
		return damagedRecord(r, "is out of order")
	}
	if err := c.enter(blockOf(r.main)); err != nil {
		return err
	}
	c.found.Add(r.hash())
	c.last = r
	return nil
}

func (c *backwardCheck) enter(block int64) (err error) {
	if block == c.block {
		return nil
	}
	if c.block != noBlock {
		err = verifyBlocks(c.tx, c.block, c.end, c.found)
	}
	c.block, c.end, c.found = block, c.block, digest.Sum{}
	return err
}

// finish verifies that all records from a block on were added.
func (c *backwardCheck) finish(block int64) error {
	if err := c.enter(block); err != nil {
		return err
	}
	return verifyBlocks(c.tx, c.block, c.end, c.found)
}
