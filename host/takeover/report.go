package takeover

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
)

// A Member is an entry of a member list, in the format of etcd's peer port.
type Member struct {
	ID       uint64   `json:"id"`
	Name     string   `json:"name,omitempty"`
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner,omitempty"`
}

func (m Member) String() string { return cmp.Or(m.Name, fmt.Sprintf("%x", m.ID)) }

// Find returns the member with an ID. If there is none, the result has only the ID.
func Find(members []Member, id uint64) (Member, bool) {
	if i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id }); i >= 0 {
		return members[i], true
	}
	return Member{ID: id}, false
}

// A State identifies the starting state of a converted member.
type State struct {
	Hash     string `json:"hash"`
	Revision int64  `json:"revision"`
	Index    uint64 `json:"index"` // in etcd's log
}

// A Report describes a member to its peers. It is part of the protocol between members.
type Report struct {
	Cluster uint64 `json:"cluster"`
	ID      uint64 `json:"id"`
	// Position is that of its etcd directory. It is nil if it had none, or if version 0.4.0 or older converted it.
	Position *etcdwal.Position `json:"position,omitempty"`
	// Members are those that it knows. If it is Serving, only those that have started have a name.
	Members []Member `json:"members,omitempty"`
	// Intent is its last decision, until it is converted.
	Intent Action `json:"intent,omitempty"`
	// Start is set once it is converted.
	Start *State `json:"start,omitempty"`
	// HasRun: it may have voted as a member of conclave. Serving: its cluster has a quorum.
	HasRun  bool `json:"has_run,omitempty"`
	Serving bool `json:"serving,omitempty"`
	// Successor: it runs another cluster, which was recovered from this one. The member that asks sets it.
	Successor bool `json:"-"`
}

// Vanished reports whether a member that was not converted in one round of reports is silent in the next.
func Vanished(previous, current []Report) bool {
	return slices.ContainsFunc(previous, func(old Report) bool {
		return old.Intent != "" && !slices.ContainsFunc(current, func(r Report) bool { return r.ID == old.ID })
	})
}

// hasLog reports whether the position describes a log that has been part of a running etcd cluster.
func (r Report) hasLog() bool { return r.Position != nil && !r.Position.Restored }

// diverges reports whether two members cannot have applied the same log: one of them was restored and has run
// separately, or is corrupt.
func (r Report) diverges(other Report) bool {
	if !r.hasLog() || !other.hasLog() {
		return false
	}
	a, b := r.Position, other.Position
	byRevision := cmp.Compare(a.Revision, b.Revision)
	ordersDisagree := byRevision != 0 && byRevision != cmp.Compare(a.Index, b.Index)
	return ordersDisagree || a.History.Contradicts(b.History)
}

// isAheadOf reports whether the member has committed writes that a state lacks.
func (r Report) isAheadOf(s State) bool {
	return r.Position != nil && (r.Position.LastWrite > s.Index || r.Position.Revision > s.Revision)
}

// lacks reports whether the member provably does not hold a write that no commit index covers.
func (r Report) lacks(write etcdwal.Entry) bool {
	return r.hasLog() && !slices.ContainsFunc(r.Position.Pending, func(last etcdwal.Entry) bool {
		return last.Term == write.Term && last.Index >= write.Index
	})
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}
