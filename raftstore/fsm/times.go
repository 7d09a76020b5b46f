package fsm

import (
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/kv"
)

// bucketTimes exists once a time is recorded. Package timeline defines its records.
var bucketTimes = []byte("conclave_times")

// LookupTimes maps a time to a revision, and revisions to times. now is the present, in seconds since 1970.
func (v *View) LookupTimes(r *conclavepb.LookupRequest, now int64) *conclavepb.LookupResponse {
	return v.times.Lookup(r, v.KV.CompactRev(), v.KV.Rev(), now)
}

// LookupTimes is View.LookupTimes for a snapshot. Errors: ErrNotSnapshot.
func (s *Snapshot) LookupTimes(r *conclavepb.LookupRequest, now int64) (resp *conclavepb.LookupResponse, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		times, err := loadTimes(tx)
		if err == nil {
			resp = times.Lookup(r, compactedTo(tx), storeRevision(tx), now)
		}
		return err
	})
	return resp, err
}

// recordsTimes reports whether new revisions get a time. Those that are copied from a followed cluster do not,
// because they may have been written there long before.
func (m *Machine) recordsTimes() bool { return !m.rules().noTimes && m.following.Ended() }

// Revision returns the revision after the applied entries, published or not. Only the goroutine
// that applies may call it.
func (m *Machine) Revision() int64 {
	_, current := m.revisions()
	return current
}

// revisions returns the compacted and the current revision, including unpublished changes.
func (m *Machine) revisions() (compacted, current int64) {
	if m.batch != nil {
		return m.batch.CompactRev(), m.batch.Rev()
	}
	keys := m.file.Load().keys.View()
	return keys.CompactRev(), keys.Rev()
}

// recordTime updates the index after an entry. wasTimed and prevRevision describe the state before the entry. It
// runs for each entry, so that the index does not depend on how a member groups entries.
func (m *Machine) recordTime(wasTimed bool, prevRevision, second int64) {
	if m.rules().noTimes {
		return
	}

	compacted, current := m.revisions()
	next := m.times
	switch timed := m.recordsTimes(); {
	case timed && !wasTimed: // recording starts with the next revision
		next = next.Add(current+1, second)
	case !timed: // time 0 marks revisions without a time
		next = next.Add(prevRevision+1, 0)
	case current > prevRevision: // the entry created revisions
		next = next.Add(prevRevision+1, second)
	}
	if next = next.Compact(compacted); next == m.times {
		return
	}

	if m.changed.times == nil {
		m.changed.times = &timesChange{from: m.times}
	}
	m.times = next
	m.changed.times.to = next
}

// timesChange is a change of the index.
type timesChange struct{ from, to *timeline.Index }

func (c timesChange) write(tx *bbolt.Tx) error {
	return c.to.Changes(c.from, func(key, value []byte) error { return digest.Set(tx, bucketTimes, key, value) })
}

func loadTimes(tx *bbolt.Tx) (*timeline.Index, error) {
	times := new(timeline.Index)
	bucket := tx.Bucket(bucketTimes)
	if bucket == nil {
		return times, nil
	}
	return times, bucket.ForEach(func(k, v []byte) error {
		if err := times.Load(k, v); err != nil {
			return boltfile.Damagef("time index record %.8x: %v", k, err)
		}
		return nil
	})
}

// suspendTimes marks all later revisions of an imported state as having no time. The new cluster begins
// at a level without times, and would otherwise attribute them to the snapshot's last second.
func suspendTimes(tx *bbolt.Tx) error {
	times, err := loadTimes(tx)
	if err != nil {
		return err
	}
	if next := times.Add(storeRevision(tx)+1, 0); next != times {
		return timesChange{times, next}.write(tx)
	}
	return nil
}

// storeRevision returns the current revision of a file.
func storeRevision(tx *bbolt.Tx) int64 { return max(1, compactedTo(tx), int64(newestRecord(tx))) }

// newestRecord returns the revision of the newest record in a file, or 0.
func newestRecord(tx *bbolt.Tx) uint64 {
	k, _ := tx.Bucket(kv.BucketKey).Cursor().Last()
	return decodeUint64(k[:min(len(k), revisionBytes)])
}
