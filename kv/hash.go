package kv

import (
	"errors"
	"hash"
	"hash/crc32"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
)

// A Hash is the checksum of a history. It equals etcd's HashKV of the same history.
type Hash struct {
	Sum        uint32
	Revision   int64 // the hash covers the records up to this revision
	CompactRev int64 // newest compaction when the hash was computed; -1: none
	CurrentRev int64
}

// The bounds of a small state: its live keys, and the bytes of its plain records.
const (
	maxSmallKeys  = 1 << 20
	maxSmallBytes = 2 << 30
)

// Small reports whether the state is small enough to hash at each start and each compaction. A hash reads
// all records, so a larger state is hashed less often.
func (v *View) Small() bool { return v.small() }

func (s *state) small() bool {
	return s.root.live <= s.st.opts.maxSmallKeys && s.st.size.Load() <= maxSmallBytes
}

// SetSize sets the approximate size of the store's records in their plain form, in bytes.
func (s *Store) SetSize(bytes int64) { s.size.Store(bytes) }

// hashRetries bounds how often HashKV starts again because a compaction removed records while
// it was reading.
const hashRetries = 5

// HashKV returns the hash that etcd returns for revision rev; 0 means the newest. It reads the
// records up to rev from the whole file, in short transactions. For the revisions of the last
// compactions it returns the hash from before the compaction, if Options.HashCompactions is
// set and the state was Small. Errors: ErrCompacted, ErrFutureRevision, ErrCorrupt, ErrLost.
func (s *Store) HashKV(rev int64) (Hash, error) {
	throttle := func() error { return nil }
	h, found, pendingHash := s.hashes.find(rev)
	if pendingHash != nil {
		if err := s.HashCompaction(throttle); err != nil {
			return Hash{}, err
		}
		h, found, _ = s.hashes.find(rev)
	}
	if found {
		h.CurrentRev = s.View().rev
		return h, nil
	}
	return s.HashKVThrottled(rev, throttle)
}

// HashKVThrottled hashes the present records up to revision rev, and ignores those that a
// compaction removed. Members compare these hashes, and some members may have joined after the
// compaction. To limit its load, it calls throttle after each thousand records or MiB,
// outside of any transaction, and stops if throttle returns an error. Errors as for HashKV.
func (s *Store) HashKVThrottled(rev int64, throttle func() error) (Hash, error) {
	for try := 0; ; try++ {
		v := s.View()
		h, err := v.hashKV(rev, throttle)
		if err == nil && s.View().compactRev != v.compactRev {
			err = ErrCompacted
		}
		revCompacted := rev > 0 && rev < s.View().compactRev
		if !errors.Is(err, ErrCompacted) || try == hashRetries || revCompacted {
			return h, err
		}
	}
}

func (v *View) hashKV(rev int64, throttle func() error) (Hash, error) {
	at, err := v.readRev(rev)
	if err != nil {
		return Hash{}, err
	}
	h := hasher{v: v, at: at, keepAt: at, sum: crc32.New(crc32.MakeTable(crc32.Castagnoli))}
	if v.count(span{}, at) == 0 {
		h.keepAt = v.compactRev
	}
	return h.all(throttle)
}

// all hashes the records in the file, then those that are not yet written to it.
func (h *hasher) all(throttle func() error) (Hash, error) {
	h.sum.Write(bucketKey)
	pending := h.v.st.pending() // load it before the file is read
	if err := h.file(throttle); err != nil {
		return Hash{}, err
	}

	for _, c := range pending {
		for i := range c.recs {
			if r := &c.recs[i]; h.last.before(r.revision) {
				if err := h.feed(r.revision, appendRevKey(nil, r.revision), r.enc); err != nil {
					return Hash{}, err
				}
			}
		}
	}
	return Hash{Sum: h.sum.Sum32(), Revision: h.at, CompactRev: h.v.compactRev, CurrentRev: h.v.rev}, nil
}

// A hasher feeds the records of a view to a checksum, in order of revision.
type hasher struct {
	v  *View
	at int64 // newest revision that the hash covers
	// keepAt is the revision at which a compacted record must be visible to be hashed. As
	// in etcd it is the hashed revision: etcd asks its index what a compaction there would
	// keep. If the index keeps nothing, etcd hashes what the last compaction has kept.
	keepAt int64
	sum    hash.Hash32
	last   revision // newest record examined
	buf    []byte   // reused
	walker walker
}

// file hashes the records in the file, in transactions of bounded length.
func (h *hasher) file(throttle func() error) error {
	var mapped boltfile.RSSLimiter
	for more := true; more; {
		err := h.v.st.read(func(tx *bbolt.Tx) (err error) {
			mapped.Unmap = boltfile.NewRSSLimiter(tx).Unmap
			more, err = h.chunk(tx, &mapped)
			return err
		})
		if err == nil && more {
			err = throttle()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// chunk hashes the next batch of records after h.last, and reports whether more remain.
func (h *hasher) chunk(tx *bbolt.Tx, mapped *boltfile.RSSLimiter) (more bool, err error) {
	from := h.last
	if from.main > 0 {
		from = from.successor()
	}

	records := h.v.st.reader(tx)
	remaining := stepRecords(tx, from)
	size := 0
	err = h.walker.walk(tx, from, h.v.st.check, func(r revision, id, stored []byte) (bool, error) {
		if r.main > h.at {
			return false, nil
		}
		if more = remaining == 0 || size >= chunkBytes; more {
			return false, errStopIteration
		}

		enc, err := records.plain(r, stored, h.buf)
		// Reuse the buffer, unless enc points into the database file.
		if err == nil && !isSuffix(enc, stored) {
			h.buf = enc
		}
		// A corrupt value does not matter if its record is not part of the hash.
		if d := valueDamageIn(err); d != nil && !h.covers(r, d.Key) {
			enc = d.Head
			err = nil
		}
		if err != nil {
			return false, err
		}

		mapped.Read(len(stored))
		remaining--
		size += len(enc)
		return true, h.feed(r, id, enc)
	})
	return more, err
}

// feed hashes one record, unless it is compacted and not yet pruned.
func (h *hasher) feed(r revision, k, enc []byte) error {
	h.last = r
	var rec record
	if r.main <= h.v.compactRev && !rec.decode(enc) {
		return ErrCorrupt
	}
	if h.covers(r, rec.key) {
		h.sum.Write(k)
		h.sum.Write(enc)
	}
	return nil
}

// covers reports whether a record is part of the hash. It needs the key only of a compacted revision.
func (h *hasher) covers(r revision, key []byte) bool {
	deletedAtCompaction := r.tomb && r.main == h.v.compactRev
	switch {
	case r.main > h.at || deletedAtCompaction:
		return false
	case r.main > h.v.compactRev:
		return true
	}
	e := h.v.root.get(key)
	if e == nil {
		return false
	}
	kept, ok := e.at(h.keepAt)
	return ok && kept.main == r.main && kept.sub == r.sub
}
