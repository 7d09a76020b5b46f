package fsm

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Raft's entry for a removal does not say who has made it. So the leader marks the member first, and the removal
// passes the mark on to Former.MayRejoin.

func (m *Machine) applyRejoin(index uint64, body []byte) {
	var r conclavepb.Rejoin
	m.decode(index, body, &r)
	m.members = m.members.withRejoin(r.Member, r.Allowed)
	m.changed.members = m.members
}

// withRejoin returns the table with a member's mark. It ignores a member that was removed meanwhile, so that a
// late entry cannot undo an operator's removal.
func (m *Members) withRejoin(id uint64, allowed bool) *Members {
	next := *m
	next.list = slices.Clone(m.list)
	for i := range next.list {
		if next.list[i].ID == id {
			next.list[i].MayRejoin = allowed
		}
	}
	return &next
}

// endRejoins clears the marks of the removed members whose addresses are in use again.
func (m *Members) endRejoins() {
	inUse := func(url string) bool {
		return slices.ContainsFunc(m.list, func(e Member) bool { return slices.Contains(e.PeerURLs, url) })
	}
	for id, f := range m.removed {
		if f.MayRejoin && slices.ContainsFunc(f.PeerURLs, inUse) {
			f.MayRejoin = false
			m.removed[id] = f
		}
	}
}
