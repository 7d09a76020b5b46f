package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// readyFraction is how much of the leader's log a learner must have to be promoted, as in etcd.
const readyFraction = 0.9

type changeCode struct {
	code uint32
	err  error
}

// changeCodes are the codes of refused changes in calls between members. After one of these
// errors the change was definitely not made. After any other error the outcome is unknown.
var changeCodes = []changeCode{
	{1, raftstore.ErrNotLeader},
	{2, raftstore.ErrMembershipChanged},
	{3, ErrMemberNotFound},
	{4, ErrMemberExists},
	{5, ErrPeerURLExists},
	{6, ErrTooManyLearners},
	{7, ErrNotLearner},
	{8, ErrLearnerNotReady},
	{9, ErrNotEnoughStarted},
	{10, ErrMemberAlive},
	{11, ErrAdopting},
}

// isRetryable reports whether a change was definitely not made and may be tried again.
func isRetryable(err error) bool {
	return errors.Is(err, raftstore.ErrNotLeader) || errors.Is(err, raftstore.ErrMembershipChanged)
}

// isOutcomeUnknown reports whether a change may have been made.
func isOutcomeUnknown(err error) bool {
	return err != nil && !slices.ContainsFunc(changeCodes, func(c changeCode) bool { return errors.Is(err, c.err) })
}

// sendToLeader sends a change to the leader, which may be this member, and returns the index of the
// new membership.
func (m *Manager) sendToLeader(ctx context.Context, lead raftstore.Leadership, prev uint64, c raftstore.Change) (uint64, error) {
	switch lead.Leader {
	case 0:
		return 0, raftstore.ErrNotLeader
	case m.cfg.ID:
		return m.makeChange(ctx, prev, c)
	}

	payload, err := proto.Marshal(&conclavepb.MemberChange{
		Op: conclavepb.MemberChange_Op(c.Op), Id: c.ID, PeerUrls: c.PeerURLs, Prev: prev, Absent: c.Absent,
	})
	if err != nil {
		return 0, err
	}

	resp, err := m.host.AskChange(ctx, lead.Leader, payload)
	if err != nil {
		return 0, changeError(err)
	}

	var msg conclavepb.MemberChanged
	if err := proto.Unmarshal(resp, &msg); err != nil {
		return 0, err
	}
	return msg.Index, nil
}

// changeError returns the error for another member's refusal.
func changeError(err error) error {
	if refused, ok := errors.AsType[*mesh.CallError](err); ok {
		for _, c := range changeCodes {
			if c.code == refused.Code {
				return c.err
			}
		}
	}
	return err
}

// AnswerChange makes a change as the leader, for another member.
func (m *Manager) AnswerChange(ctx context.Context, payload []byte) ([]byte, error) {
	var msg conclavepb.MemberChange
	if err := proto.Unmarshal(payload, &msg); err != nil {
		return nil, err
	}
	index, err := m.makeChange(ctx, msg.Prev, raftstore.Change{Op: raftstore.ChangeOp(msg.Op), ID: msg.Id, PeerURLs: msg.PeerUrls, Absent: msg.Absent})
	if err != nil {
		for _, c := range changeCodes {
			if errors.Is(err, c.err) {
				return nil, &mesh.CallError{Code: c.code, Text: err.Error()}
			}
		}
		return nil, err
	}
	return proto.Marshal(&conclavepb.MemberChanged{Index: index})
}

// makeChange checks a change as the leader, and makes it. prev is the index of the membership
// that the change is meant for.
func (m *Manager) makeChange(ctx context.Context, prev uint64, c raftstore.Change) (uint64, error) {
	if !m.isLeader() {
		return 0, raftstore.ErrNotLeader
	}
	if current, _ := m.node.Membership(); current != prev {
		return 0, raftstore.ErrMembershipChanged
	}

	view, err := m.awaitIndex(ctx, prev)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	}
	if err := m.validate(ctx, c, view.Members); err != nil {
		err = m.confirmRejection(ctx, prev, err)
		if c.Op == raftstore.OpPromote && !isRetryable(err) {
			m.host.Promoted(err)
		}
		return 0, err
	}

	if m.cfg.BeginChange != nil {
		end, ok := m.cfg.BeginChange(c.Op == raftstore.OpAdd || c.Op == raftstore.OpAddLearner)
		if !ok {
			return 0, m.confirmRejection(ctx, prev, ErrAdopting)
		}
		defer end()
	}
	if c.Op == raftstore.OpRemove && c.ID == m.cfg.ID && m.transferLeadership(ctx, view.Members) {
		return 0, raftstore.ErrNotLeader // the next leader removes this one
	}

	if c.Op == raftstore.OpRemove {
		m.removing.Lock()
		defer m.removing.Unlock()
		if err := m.markRemoval(ctx, c); err != nil {
			return 0, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err) // the member stays, so the caller may retry
		}
	}

	index, err := m.node.Change(ctx, prev, c)
	if err == nil {
		if c.Op == raftstore.OpPromote {
			m.host.Promoted(nil)
		}
		m.cfg.Log.Info().Stringer("change", conclavepb.MemberChange_Op(c.Op)).Func(logging.Member("changed-member-id", c.ID)).
			Strs("peer-urls", c.PeerURLs).Uint64("index", index).Msg("changed the membership")
	}
	return index, err
}

// confirmRejection returns reason, but only if this member still leads and the membership has not changed.
// Otherwise a partitioned leader could refuse a change because of a stale membership.
func (m *Manager) confirmRejection(ctx context.Context, prev uint64, reason error) error {
	if err := m.node.ReadIndex(ctx); err != nil {
		return fmt.Errorf("%w: %w", raftstore.ErrNotLeader, err)
	}
	if index, _ := m.node.Membership(); index != prev {
		return raftstore.ErrMembershipChanged
	}
	return reason
}

// validate checks a change against the members, in the order of etcd's checks.
func (m *Manager) validate(ctx context.Context, c raftstore.Change, members *fsm.Members) error {
	e, found := members.Get(c.ID)
	switch c.Op {
	case raftstore.OpAdd, raftstore.OpAddLearner:
		switch {
		case found:
			return ErrMemberExists
		case members.Removed(c.ID):
			return ErrMemberNotFound
		case m.urlTaken(members, c):
			return ErrPeerURLExists
		case c.Op == raftstore.OpAddLearner && len(members.All())-len(voters(members)) >= m.cfg.MaxLearners:
			return ErrTooManyLearners
		}
		return nil
	case raftstore.OpPromote:
		return m.validatePromotion(ctx, e, found, members)
	}

	switch {
	case !found:
		return ErrMemberNotFound
	case c.Op == raftstore.OpUpdate && m.urlTaken(members, c):
		return ErrPeerURLExists
	case c.Op == raftstore.OpRemove && c.Absent && m.Connected(c.ID):
		return ErrMemberAlive
	case c.Op == raftstore.OpRemove && !e.Learner && len(voters(members)) == 1:
		return ErrNotEnoughStarted // nobody would be left
	}
	return nil
}

func (m *Manager) validatePromotion(ctx context.Context, e fsm.Member, found bool, members *fsm.Members) error {
	switch {
	case !found:
		return ErrMemberNotFound
	case !m.caughtUp(ctx, e.ID):
		return ErrLearnerNotReady
	}
	if err := m.checkPromotion(members); err != nil {
		return err
	}
	if !e.Learner {
		return ErrNotLearner
	}
	return nil
}

// caughtUp asks a member whether it has nearly all of this leader's log.
func (m *Manager) caughtUp(ctx context.Context, id uint64) bool {
	l, err := m.node.Progress(ctx, id)
	return err == nil && float64(l.LastIndex) >= readyFraction*float64(m.node.LastIndex())
}

// urlTaken reports whether another member has one of the change's URLs, in any spelling.
func (m *Manager) urlTaken(members *fsm.Members, c raftstore.Change) bool {
	return slices.ContainsFunc(members.All(), func(e fsm.Member) bool { return e.ID != c.ID && m.overlap(e.PeerURLs, c.PeerURLs) })
}

// transferLeadership transfers leadership to any voter that can take over, and reports whether one did.
func (m *Manager) transferLeadership(ctx context.Context, members *fsm.Members) bool {
	for _, e := range members.All() {
		if e.ID == m.cfg.ID || e.Learner || e.Pending {
			continue
		}
		if err := m.node.MoveLeader(ctx, e.ID); err == nil {
			return true
		}
	}
	return false
}

// MoveLeader transfers leadership from this member to a voter, and returns when another member
// leads. Errors: ErrNotLeader, ErrBadTransferee, ErrTransferTimeout.
func (m *Manager) MoveLeader(ctx context.Context, to uint64) error {
	if !m.isLeader() {
		return ErrNotLeader
	}
	if e, found := m.host.View().Members.Get(to); !found || e.Learner || e.Pending {
		return ErrBadTransferee
	}

	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	switch err := m.node.MoveLeader(ctx, to); {
	case err == nil:
		return nil
	case errors.Is(err, raftstore.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raftstore.ErrBadTransferee):
		return ErrBadTransferee
	default:
		m.cfg.Log.Warn().Err(err).Msg("failed to transfer leadership")
		return ErrTransferTimeout
	}
}
