package membership

import (
	"context"
	"slices"
	"strconv"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Readmit lets the host of a member whose data was lost join again. It removes the member permanently, and
// adds one with the same URLs under a new ID. The cluster remembers which member was removed, so after a
// failure between the two changes the same call can be repeated through any member. Errors: ErrNameUnknown,
// ErrNameDoubled, ErrMemberAlive, those of Remove and Add.
func (m *Manager) Readmit(ctx context.Context, r *conclavepb.ReadmitRequest) (*conclavepb.ReadmitResponse, error) {
	const method = conclavepb.Membership_Readmit_FullMethodName
	if err := m.host.Confirm(ctx, method, r); err != nil { // which is linearizable
		return nil, err
	}
	lost, err := lostMember(m.host.View().Members, r.GetName())
	if err != nil {
		return nil, err
	}

	add := raftstore.Change{Op: raftstore.OpAdd, PeerURLs: lost.PeerURLs}
	if lost.Learner {
		add.Op = raftstore.OpAddLearner
	}
	if err := m.checkReadmit(add.Op, lost.ID); err != nil {
		return nil, err
	}

	// Both changes must be made even if the caller goes away. Each has its own timeout.
	ctx = context.WithoutCancel(ctx)
	if lost.ID != 0 {
		if _, err := m.change(ctx, method, r, raftstore.Change{Op: raftstore.OpRemove, ID: lost.ID, Absent: true}); err != nil {
			return nil, err
		}
	}
	add.ID = m.newID(add.PeerURLs)
	if _, err := m.change(ctx, method, r, add); err != nil {
		return nil, err
	}

	m.cfg.Log.Info().Str("name", r.GetName()).Func(logging.Member("removed-member-id", lost.ID)).Func(logging.Member("added-member-id", add.ID)).
		Msg("readmitted a member: its host can join once, with an empty data directory")
	return &conclavepb.ReadmitResponse{Removed: lost.ID, Added: add.ID, PeerUrls: add.PeerURLs, Learner: lost.Learner}, nil
}

// lostMember returns the member with the given name, or else with that ID, or else the last such member that
// was removed. If the removed one was already readmitted, and has lost its data again before it published its
// name, lostMember returns the readmitted one. A removed member is returned with ID 0.
func lostMember(members *fsm.Members, name string) (fsm.Member, error) {
	var none fsm.Member
	var named []fsm.Member
	for _, e := range members.All() {
		if e.Name == name {
			named = append(named, e)
		}
	}

	switch {
	case name == "":
		return none, ErrNameUnknown
	case len(named) > 1:
		return none, ErrNameDoubled
	case len(named) == 1:
		return named[0], nil
	}

	former, found := members.LastRemoved(func(f fsm.Former) bool { return f.Name == name })
	if id, err := strconv.ParseUint(name, 16, 64); err == nil && !found {
		if e, listed := members.Get(id); listed {
			return e, nil
		}
		former = members.Formers()[id]
		found = len(former.PeerURLs) > 0
	}
	if !found {
		return none, ErrNameUnknown
	}

	for _, e := range members.All() {
		if e.Name == "" && slices.Equal(e.PeerURLs, former.PeerURLs) {
			return e, nil
		}
	}
	return fsm.Member{PeerURLs: former.PeerURLs, Learner: former.Learner}, nil
}

// checkReadmit returns an error if the addition would be refused, so that Readmit does not fail after the
// removal.
func (m *Manager) checkReadmit(op raftstore.ChangeOp, lost uint64) error {
	if m.Connected(lost) {
		return ErrMemberAlive
	}
	if !m.cfg.StrictReconfig {
		return nil
	}
	remaining := slices.DeleteFunc(voters(m.host.View().Members), func(e fsm.Member) bool { return e.ID == lost })
	return m.checkAdd(op, remaining)
}

// Connected reports whether a member is connected to this one, or is this one.
func (m *Manager) Connected(id uint64) bool {
	_, up := m.host.ConnectedSince(id)
	return up || id == m.cfg.ID
}
