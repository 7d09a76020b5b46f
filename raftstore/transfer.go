package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ErrBadTransferee: the member that should take over has no vote, is not connected, or lacks
// entries or disk space.
var ErrBadTransferee = errors.New("raftstore: member cannot take over leadership")

// MoveLeader transfers leadership to a voter, and returns when another member leads. The voter
// must be connected and up to date, because this leader accepts no proposals until the transfer
// has succeeded or failed.
func (n *Node) MoveLeader(ctx context.Context, to uint64) error {
	if n.raft().State() != raft.Leader {
		return ErrNotLeader
	}
	if to == n.cfg.Self {
		return nil
	}
	if slices.Contains(n.otherVoters(), to) && n.canTakeOver(ctx, to, n.CommitIndex()) {
		return n.transferTo(ctx, to)
	}
	return fmt.Errorf("%w: %x", ErrBadTransferee, to)
}

// transferTo starts a transfer of leadership in raft, and waits until another member leads.
func (n *Node) transferTo(ctx context.Context, to uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*n.electionTime())
	defer cancel()

	r := n.raft()
	future := r.LeadershipTransferToServer(serverID(to), raft.ServerAddress(serverID(to)))
	if err := r.awaitFuture(ctx, future); err != nil {
		return fmt.Errorf("transfer leadership to %x: %w", to, err)
	}

	for {
		lead, changed := n.Leadership()
		if lead.Leader != 0 && lead.Leader != n.cfg.Self {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("transfer leadership to %x: %w", to, ctx.Err())
		}
	}
}

// transferLeadership transfers leadership to any member that can take over. It returns nil
// if this member does not lead or is the only voter.
func (n *Node) transferLeadership() error {
	candidates := n.otherVoters()
	if n.raft().State() != raft.Leader || len(candidates) == 0 || n.guard.err() != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(n.ctx, n.electionTime())
	defer cancel()
	transferee := n.firstCaughtUp(ctx, candidates)
	if transferee == 0 {
		return ErrBadTransferee
	}
	return n.transferTo(ctx, transferee)
}

func (n *Node) otherVoters() []uint64 {
	return slices.DeleteFunc(voters(n.configuration()), func(id uint64) bool { return id == n.cfg.Self })
}

// firstCaughtUp asks all members in ids at the same time. It returns the first one that can
// take over, 0 if none answers so in time.
func (n *Node) firstCaughtUp(ctx context.Context, ids []uint64) uint64 {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.ElectionTimeout/2)
	defer cancel()

	commitIndex := n.CommitIndex()
	found := make(chan uint64, len(ids))
	for _, id := range ids {
		go func() {
			if !n.canTakeOver(ctx, id, commitIndex) {
				id = 0
			}
			found <- id
		}()
	}

	for range ids {
		if id := <-found; id != 0 {
			return id
		}
	}
	return 0
}

// transferWatch notices a transfer of leadership that never ends. Raft then refuses every
// proposal, in later terms too (hashicorp/raft issue 696).
type transferWatch struct {
	mu    sync.Mutex
	since time.Time // of the first refusal in a row; zero when there is none
}

// stuck records the result of a proposal, and reports whether a transfer has been in progress for
// longer than limit.
func (w *transferWatch) stuck(err error, limit time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err == nil:
		w.since = time.Time{}
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress): // other errors say nothing about a transfer
	case w.since.IsZero():
		w.since = time.Now()
	case time.Since(w.since) > limit:
		w.since = time.Time{}
		return true
	}
	return false
}

// checkStuckTransfer records the result of a proposal. It restarts raft if a transfer has been
// in progress for longer than any can take.
func (n *Node) checkStuckTransfer(err error) {
	if !n.transfer.stuck(err, 2*n.electionTime()) {
		return
	}
	n.wg.Go(func() { _ = n.restart("leadership transfer is stuck", nil) })
}
