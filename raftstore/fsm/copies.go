package fsm

import (
	"encoding/json"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// maxCopies bounds the rejections of one member. A new one replaces the oldest.
const maxCopies = 8

// keyCopies has the rejections, if there are any. Import removes it with the membership.
var keyCopies = []byte("copies")

// Copies returns the rejected copies of members, oldest first. The caller must not change them.
func (m *Members) Copies() []copies.Rejection { return m.copies }

func (m *Machine) applyCopy(index uint64, body []byte) {
	var r conclavepb.CopyRejection
	m.decode(index, body, &r)

	next := *m.members
	next.copies = slices.Clone(next.copies)
	ofMember := func(c copies.Rejection) bool { return c.Member == r.Member }
	others := slices.DeleteFunc(slices.Clone(next.copies), ofMember)
	_, listed := next.Get(r.Member)

	// Several members may report one copy. If they contradict each other, the first one counts:
	// otherwise both processes would be rejected.
	decided := slices.ContainsFunc(next.copies, func(c copies.Rejection) bool {
		return ofMember(c) && (c.Copy == r.Copy || c.Copy == r.Original)
	})
	switch {
	case r.Lift:
		next.copies = others
	case !listed || decided:
		return
	default:
		if len(next.copies)-len(others) >= maxCopies {
			oldest := slices.IndexFunc(next.copies, ofMember)
			next.copies = slices.Delete(next.copies, oldest, oldest+1)
		}
		next.copies = append(next.copies, copies.Rejection{Member: r.Member, Copy: r.Copy, Original: r.Original})
	}

	m.members = &next
	m.changed.members = &next
}

func writeCopies(tx *bbolt.Tx, all []copies.Rejection) error {
	if len(all) == 0 {
		return digest.Delete(tx, bucketConclave, keyCopies)
	}
	value, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return digest.Put(tx, bucketConclave, keyCopies, value)
}
