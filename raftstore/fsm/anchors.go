package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// ErrAnchorBack: an anchor is not newer than the member's last one, and differs from it.
var ErrAnchorBack = errors.New("fsm: the audit log of a member must not go back")

// Bounds of the anchors that are kept. Older ones can go, because audit records form a hash
// chain: a newer anchor also covers all records before it.
const (
	maxAnchors = 1440 // for each member: one a minute for a day
	// maxAnchoredMembers bounds the members with anchors. Removed members count too, because a
	// user may still check their files. Beyond the bound, the member whose newest anchor is
	// the oldest loses its anchors.
	maxAnchoredMembers = 64
)

// Anchor holds the hash of one record of a member's audit log.
type Anchor struct {
	Member, Seq uint64
	Hash        [sha256.Size]byte
	Time        int64  // in milliseconds since 1970, by that member's clock
	Index       uint64 // of its entry in the replicated log
}

// Anchors is the immutable set of anchors.
type Anchors struct {
	byMember map[uint64][]Anchor // by member, in the order of Seq
}

// Of returns the anchors of a member, the oldest first. The caller must not change them.
func (a *Anchors) Of(member uint64) []Anchor { return a.byMember[member] }

// Newest returns the newest anchor of a member.
func (a *Anchors) Newest(member uint64) (Anchor, bool) {
	list := a.byMember[member]
	if len(list) == 0 {
		return Anchor{}, false
	}
	return list[len(list)-1], true
}

// anchorChange is one record to write to the bucket, or to remove from it.
type anchorChange struct {
	Anchor
	deleted bool // remove the record
}

// add returns the set with one more anchor, and the changes to write.
func (a *Anchors) add(e Anchor) (*Anchors, []anchorChange) {
	next := &Anchors{byMember: maps.Clone(a.byMember)}
	if next.byMember == nil {
		next.byMember = make(map[uint64][]Anchor)
	}

	changes := []anchorChange{{Anchor: e}}
	list, known := next.byMember[e.Member]
	if !known && len(next.byMember) >= maxAnchoredMembers {
		evicted := next.stalestMember()
		for _, anchor := range next.byMember[evicted] {
			changes = append(changes, anchorChange{anchor, true})
		}
		delete(next.byMember, evicted)
	}

	for len(list) >= maxAnchors {
		changes = append(changes, anchorChange{list[0], true})
		list = list[1:]
	}
	// Older views share the array, but their slices end before the new element.
	next.byMember[e.Member] = append(list, e)
	return next, changes
}

// stalestMember returns the member whose newest anchor is the oldest.
func (a *Anchors) stalestMember() (member uint64) {
	oldest := uint64(0)
	for id, list := range a.byMember {
		if index := list[len(list)-1].Index; oldest == 0 || index < oldest {
			member = id
			oldest = index
		}
	}
	return member
}

// applyAnchor adds an anchor of a member. Adding the newest one again is not an error, because the
// member may have missed the response.
func (m *Machine) applyAnchor(index uint64, body []byte) Result {
	var r conclavepb.AuditAnchor
	m.decode(index, body, &r)
	e := Anchor{Member: r.Member, Seq: r.Seq, Time: r.Time, Index: index}
	if len(r.Hash) != len(e.Hash) {
		m.fatal(index, fmt.Errorf("%w: the hash of an audit record has %d bytes", errMalformed, len(r.Hash)))
	}
	copy(e.Hash[:], r.Hash)

	if newest, ok := m.anchors.Newest(e.Member); ok && e.Seq <= newest.Seq {
		if e.Seq == newest.Seq && e.Hash == newest.Hash {
			return Result{}
		}
		return Result{Err: ErrAnchorBack}
	}

	next, changes := m.anchors.add(e)
	m.anchors = next
	m.changed.anchors = append(m.changed.anchors, changes...)
	m.changed.otherBytes += len(changes) * anchorBytes
	return Result{}
}

// bucketAnchors exists once there is an anchor. A key is the member's id and the record's
// number, 8 bytes each, big-endian. A value is hash, time and index.
var bucketAnchors = []byte("conclave_audit_anchors")

const (
	anchorKeyLen   = 16
	anchorValueLen = sha256.Size + 16
	anchorBytes    = anchorKeyLen + anchorValueLen
)

func (e *Anchor) key() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, anchorKeyLen), e.Member), e.Seq)
}

func (e *Anchor) value() []byte {
	v := append(make([]byte, 0, anchorValueLen), e.Hash[:]...)
	v = binary.BigEndian.AppendUint64(v, uint64(e.Time))
	return binary.BigEndian.AppendUint64(v, e.Index)
}

func writeAnchors(tx *bbolt.Tx, changes []anchorChange) error {
	for _, c := range changes {
		var value []byte
		if !c.deleted {
			value = c.value()
		}
		if err := digest.Set(tx, bucketAnchors, c.key(), value); err != nil {
			return err
		}
	}
	return nil
}

// loadAnchors reads what writeAnchors wrote.
func loadAnchors(tx *bbolt.Tx) (*Anchors, error) {
	a := &Anchors{byMember: make(map[uint64][]Anchor)}
	bucket := tx.Bucket(bucketAnchors)
	if bucket == nil {
		return a, nil
	}

	err := bucket.ForEach(func(k, v []byte) error {
		if len(k) != anchorKeyLen || len(v) != anchorValueLen {
			return boltfile.Damagef("audit log anchor %x is truncated", k)
		}
		e := Anchor{
			Member: binary.BigEndian.Uint64(k), Seq: binary.BigEndian.Uint64(k[8:]),
			Time: int64(binary.BigEndian.Uint64(v[sha256.Size:])), Index: binary.BigEndian.Uint64(v[sha256.Size+8:]),
		}
		copy(e.Hash[:], v)
		a.byMember[e.Member] = append(a.byMember[e.Member], e) // bbolt keeps the order of keys
		return nil
	})

	for id, list := range a.byMember {
		a.byMember[id] = slices.Clip(list)
	}
	return a, err
}
