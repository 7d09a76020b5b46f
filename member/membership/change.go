package membership

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// changeRetryDelay is the pause before a change that was definitely not made is tried again. It
// ends early when leadership or membership changes.
const changeRetryDelay = 20 * time.Millisecond

// Add adds a member under a new id, as a voter or as a learner. It returns before the new
// member runs.
func (m *Manager) Add(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	c := raftstore.Change{Op: raftstore.OpAdd, PeerURLs: slices.Sorted(slices.Values(r.PeerURLs))}
	if r.IsLearner {
		c.Op = raftstore.OpAddLearner
	}
	c.ID = m.newID(c.PeerURLs)
	members, err := m.change(ctx, pb.Cluster_MemberAdd_FullMethodName, r, c)
	if err != nil {
		return nil, err
	}
	added := &pb.Member{ID: c.ID, PeerURLs: c.PeerURLs, IsLearner: r.IsLearner}
	return &pb.MemberAddResponse{Header: m.host.Header(0), Member: added, Members: members}, nil
}

// newID returns the ID of a member that is added now. It is derived from the URLs and the current second. The
// ID of a removed member is never reused, so URLs that are added again within a second get the ID of the next
// second.
func (m *Manager) newID(urls []string) uint64 {
	for at := time.Now().Unix(); ; at++ {
		id := m.cfg.MemberID(urls, strconv.FormatInt(at, 10))
		if id != 0 && !m.host.View().Members.Removed(id) {
			return id
		}
	}
}

// Promote gives a learner that has caught up its vote.
func (m *Manager) Promote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	members, err := m.change(ctx, pb.Cluster_MemberPromote_FullMethodName, r, raftstore.Change{Op: raftstore.OpPromote, ID: r.ID})
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{Header: m.host.Header(0), Members: members}, nil
}

// Update changes the peer URLs of a member.
func (m *Manager) Update(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	c := raftstore.Change{Op: raftstore.OpUpdate, ID: r.ID, PeerURLs: slices.Sorted(slices.Values(r.PeerURLs))}
	members, err := m.change(ctx, pb.Cluster_MemberUpdate_FullMethodName, r, c)
	if err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{Header: m.host.Header(0), Members: members}, nil
}

// Remove removes a member forever. If that is the leader, it transfers leadership to another
// voter first.
func (m *Manager) Remove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	members, err := m.change(ctx, pb.Cluster_MemberRemove_FullMethodName, r, raftstore.Change{Op: raftstore.OpRemove, ID: r.ID})
	if err != nil {
		return nil, err
	}
	return &pb.MemberRemoveResponse{Header: m.host.Header(0), Members: members}, nil
}

// change makes one membership change, and returns the resulting members as this member knows them. The leader
// applies the change only to the membership that was checked. If that has changed meanwhile, change checks
// again and retries. Before it first sends the change, it confirms that the caller is authorized for req.
func (m *Manager) change(ctx context.Context, method string, req any, c raftstore.Change) ([]*pb.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()

	// uncertain is set once an attempt has an unknown outcome. That attempt may itself cause later rejections, so they
	// are ignored until the change shows in the membership or the request times out.
	for uncertain, confirmed := false, false; ; {
		leadership, leaderChanged := m.node.Leadership()
		membersChanged := m.host.Changed()
		prevIndex, _ := m.node.Membership()
		view, err := m.awaitIndex(ctx, prevIndex)
		if err != nil {
			return nil, err
		}

		if uncertain && isApplied(view.Members, c) {
			return List(view.Members), nil
		}
		if wait.IsClosed(m.node.Gone()) { // no leader will contact this member again
			if uncertain && m.removesSelf(c) {
				return m.membersWithout(c.ID), nil
			}
			return nil, m.host.TimeoutError()
		}
		refusal := m.checkChange(c, view.Members)
		if refusal != nil && !uncertain {
			return nil, refusal
		}
		if !confirmed {
			if err := m.host.Confirm(ctx, method, req); err != nil {
				return nil, err
			}
			confirmed = true
		}

		if refusal == nil {
			index, err := m.sendToLeader(ctx, leadership, prevIndex, c)
			switch {
			case err == nil:
				return m.membersAt(ctx, c, index)
			case isOutcomeUnknown(err):
				uncertain = true
			case !isRetryable(err) && !uncertain:
				return nil, err
			}
		}

		select {
		case <-leaderChanged:
		case <-membersChanged:
		case <-time.After(changeRetryDelay):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil, m.timeoutError(ctx)
		}
	}
}

// timeoutError returns the error for a change whose outcome did not come in time.
func (m *Manager) timeoutError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.Canceled) && !m.stopped() {
		return ctx.Err()
	}
	return m.host.TimeoutError()
}

// awaitIndex waits until this member's state contains the membership of an index, and returns
// that state. Each new membership closes the channel of Changed.
func (m *Manager) awaitIndex(ctx context.Context, index uint64) (*fsm.View, error) {
	for {
		changed := m.host.Changed()
		if view := m.host.View(); view.Applied >= index {
			return view, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, m.timeoutError(ctx)
		case <-m.host.Stopped():
			return nil, m.host.TimeoutError()
		}
	}
}

func (m *Manager) removesSelf(c raftstore.Change) bool {
	return c.Op == raftstore.OpRemove && c.ID == m.cfg.ID
}

// membersAt returns the members after a committed change, as this member knows them. If this member has been
// removed, by this change or just before it, the entry may never reach its log.
func (m *Manager) membersAt(ctx context.Context, c raftstore.Change, index uint64) ([]*pb.Member, error) {
	if m.removesSelf(c) {
		return m.membersWithout(c.ID), nil
	}

	view, err := m.awaitIndex(ctx, index)
	switch {
	case err == nil:
		return List(view.Members), nil
	case c.Op == raftstore.OpRemove && wait.IsClosed(m.node.Gone()):
		return m.membersWithout(c.ID, m.cfg.ID), nil
	}
	return nil, err
}

func (m *Manager) membersWithout(ids ...uint64) []*pb.Member {
	members := List(m.host.View().Members)
	return slices.DeleteFunc(members, func(e *pb.Member) bool { return slices.Contains(ids, e.ID) })
}

// isApplied reports whether the members show that a change has taken effect. IDs are never reused, so this gives
// the outcome even if the leader's response was lost.
func isApplied(members *fsm.Members, c raftstore.Change) bool {
	e, found := members.Get(c.ID)
	switch c.Op {
	case raftstore.OpAdd, raftstore.OpAddLearner:
		return found
	case raftstore.OpRemove:
		return !found
	case raftstore.OpPromote:
		return found && !e.Learner
	default:
		return found && slices.Equal(e.PeerURLs, c.PeerURLs)
	}
}

// List returns the members as etcd lists them, sorted by id. An added voter that has no vote
// yet is listed as a voter.
func List(members *fsm.Members) []*pb.Member {
	var out []*pb.Member
	for _, e := range members.All() {
		out = append(out, &pb.Member{
			ID: e.ID, Name: e.Name, PeerURLs: e.PeerURLs, ClientURLs: e.ClientURLs, IsLearner: e.Learner,
		})
	}
	return out
}
