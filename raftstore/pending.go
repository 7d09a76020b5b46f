package raftstore

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// pendingPollInterval is how often a leader asks whether an added voter is up to date.
const pendingPollInterval = 200 * time.Millisecond

// Progress is the position of a member: its term and its indexes.
type Progress struct {
	Term uint64
	// LastIndex is the newest entry that the member has on stable storage.
	LastIndex   uint64
	CommitIndex uint64
	Applied     uint64
	// LowSpace: a disk of the member is nearly full.
	LowSpace bool
	// Zone and LeaderPriority are those of its Config.
	Zone           string
	LeaderPriority int64
}

// Progress asks a member for its Progress. For this member it needs no call.
func (n *Node) Progress(ctx context.Context, id uint64) (Progress, error) {
	if id == n.cfg.Self {
		return n.ownProgress(), nil
	}
	answer, err := n.cfg.Mesh.Call(ctx, id, kindLevel, nil)
	if err != nil {
		return Progress{}, err
	}
	var msg conclavepb.Level
	if err := proto.Unmarshal(answer, &msg); err != nil {
		return Progress{}, err
	}
	return Progress{
		Term: msg.Term, LastIndex: msg.LastIndex, CommitIndex: msg.CommitIndex, Applied: msg.Applied, LowSpace: msg.LowSpace,
		Zone: msg.Zone, LeaderPriority: msg.LeaderPriority,
	}, nil
}

func (n *Node) ownProgress() Progress {
	return Progress{
		Term:        n.Term(),
		LastIndex:   min(n.LastIndex(), max(n.logs.Durable(), n.cfg.Machine.Applied())),
		CommitIndex: n.CommitIndex(),
		Applied:     n.cfg.Machine.Applied(),
		LowSpace:    n.LowSpace(),

		Zone:           n.cfg.Zone,
		LeaderPriority: n.cfg.LeaderPriority,
	}
}

func (n *Node) handleProgress(context.Context, uint64, []byte) ([]byte, error) {
	own := n.ownProgress()
	return proto.Marshal(&conclavepb.Level{
		Term: own.Term, LastIndex: own.LastIndex, CommitIndex: own.CommitIndex, Applied: own.Applied, LowSpace: own.LowSpace,
		Zone: own.Zone, LeaderPriority: own.LeaderPriority,
	})
}

// caughtUp reports whether a member responds and has all entries up to bound.
func (n *Node) caughtUp(ctx context.Context, id, bound uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout/2)
	defer cancel()
	l, err := n.Progress(ctx, id)
	return err == nil && l.LastIndex >= bound
}

// promotePendingLoop gives added voters their vote while this member leads, once they have caught up. Raft needs a
// majority of the new membership as soon as its entry is in the log, so promoting a member that is not
// running could stop the cluster.
func (n *Node) promotePendingLoop() {
	for {
		index, conf, committed := n.members.current()
		lead, changed := n.Leadership()
		var poll <-chan time.Time
		if pending := firstPending(conf); pending != nil && lead.Leader == n.cfg.Self {
			if n.readyToPromote(conf, pending.Id) {
				n.promote(index, pending.Id)
			}
			poll = time.After(pendingPollInterval)
		}

		select {
		case <-committed:
		case <-changed:
		case <-poll:
		case <-n.ctx.Done():
			return
		}
	}
}

func firstPending(conf *conclavepb.Configuration) *conclavepb.Server {
	for _, s := range conf.Servers {
		if s.Pending {
			return s
		}
	}
	return nil
}

func (n *Node) promote(prev, id uint64) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	_, err := n.Change(ctx, prev, Change{Op: OpPromote, ID: id})
	if err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrMembershipChanged) {
		n.cfg.Log.Warn().Err(err).Func(logging.Member("member-id", id)).Msg("cannot promote the added member to voter yet")
	}
}

// readyToPromote reports whether an added voter has caught up, and so has a majority of the membership that its
// promotion would create.
func (n *Node) readyToPromote(conf *conclavepb.Configuration, added uint64) bool {
	var ids []uint64
	for _, s := range conf.Servers {
		isVoter := !s.Learner && !s.Pending
		if s.Id == added || isVoter {
			ids = append(ids, s.Id)
		}
	}

	bound := n.CommitIndex()
	type answer struct {
		id       uint64
		caughtUp bool
	}
	answers := make(chan answer, len(ids))
	for _, id := range ids {
		go func() { answers <- answer{id, n.caughtUp(n.ctx, id, bound)} }()
	}

	caughtUpVoters := 0
	for range ids {
		a := <-answers
		if a.caughtUp {
			caughtUpVoters++
		} else if a.id == added {
			return false
		}
	}
	return caughtUpVoters > len(ids)/2
}
