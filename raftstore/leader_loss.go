package raftstore

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// electionSlots is how many members may stand for election, one after the other, within an election
// timeout.
const electionSlots = 4

// leaderLoss is a lost leader that members can replace without waiting for raft's timers.
type leaderLoss struct {
	reason string
	// ineligible lists the members that cannot become the leader.
	ineligible []uint64
}

// deniedVote is a candidate for which this member did not vote in a term.
type deniedVote struct{ candidate, term uint64 }

// monitorLeaderLoss makes this member stand for election as soon as the leader is lost. The members stand in
// the order of their IDs, one election slot apart, so that their votes do not split. If a member loses
// because its log is too short, the next one tries. Raft gets the same message as at the end of a leadership
// transfer, and applies its usual rules.
//
// The loss of the leader's host or of a link cannot be detected at once. In that case raft's timers start the
// election.
func (n *Node) monitorLeaderLoss() {
	var tried Leadership  // this member stands only once for each leadership
	var lastLeader uint64 // kept while there is no leader
	for {
		connections := n.cfg.Mesh.Changed()
		lead, changed := n.Leadership()
		if lead.Leader != 0 {
			lastLeader = lead.Leader
			n.clearDeniedVote(lead.Term)
		}

		if loss := n.leaderLoss(lead, lastLeader); lead != tried && loss != nil && n.awaitElectionSlot(lead, loss, changed) {
			tried = lead
			n.cfg.Log.Info().Func(logging.Member("leader", lastLeader)).Uint64("term", lead.Term).Str("reason", loss.reason).
				Msg("starting an election immediately")
			n.raft().transport.standForElection()
		}
		select {
		case <-connections:
		case <-changed:
		case <-n.ctx.Done():
			return
		}
	}
}

// leaderLoss returns nil unless the cluster certainly has no working leader. There are three such
// cases:
//   - The leader's process is gone: both connections to it have ended, and its port refuses new ones.
//   - The leader has resigned, because its disk hangs or its entries do not arrive.
//   - This member has refused a candidate because of its log. The candidate has ended the last
//     leader's term, and cannot win.
func (n *Node) leaderLoss(lead Leadership, lastLeader uint64) *leaderLoss {
	switch {
	case lead.Leader == n.cfg.Self:
		return nil
	case lead.Leader == 0:
		r := n.deniedVote.Load()
		if r == nil || r.term != lead.Term || n.votedIn(lead.Term) {
			return nil
		}
		return &leaderLoss{"a candidate's log is behind this member's", []uint64{r.candidate, lastLeader}}
	}

	if resigned := n.resigned.Load(); resigned != nil && *resigned == lead {
		return &leaderLoss{"the leader cannot write or deliver entries", []uint64{lead.Leader}}
	}
	for _, p := range n.cfg.Mesh.Peers() {
		if p.ID == lead.Leader && !connected(p) && errors.Is(p.LastError, syscall.ECONNREFUSED) {
			return &leaderLoss{"the leader's process has exited", []uint64{lead.Leader}}
		}
	}
	return nil
}

// votedIn reports whether this member has voted in a term. If it cannot read that, it returns true.
func (n *Node) votedIn(term uint64) bool {
	voted, err := n.logs.GetUint64(keyLastVoteTerm)
	return err != nil || voted >= term
}

// Refused records a candidate that this member did not vote for.
func (l localReplica) Refused(candidate, term uint64) {
	l.node.deniedVote.Store(&deniedVote{candidate, term})
	l.node.leaders.wakeWaiters()
}

// clearDeniedVote is called when a term has a leader. A refusal in that term says nothing about a later loss of contact.
func (n *Node) clearDeniedVote(term uint64) {
	if r := n.deniedVote.Load(); r != nil && r.term <= term {
		n.deniedVote.CompareAndSwap(r, nil)
	}
}

// awaitElectionSlot waits for this member's turn to stand for election. It returns false if the cluster
// has a leader again, or if this member has no vote or already stands.
func (n *Node) awaitElectionSlot(lead Leadership, loss *leaderLoss, changed <-chan struct{}) bool {
	ids := voters(n.configuration())
	ids = slices.DeleteFunc(ids, func(id uint64) bool { return slices.Contains(loss.ineligible, id) })
	slices.Sort(ids)
	slot := slices.Index(ids, n.cfg.Self)
	if slot < 0 {
		return false
	}

	timer := time.NewTimer(time.Duration(slot) * n.cfg.ElectionTimeout / electionSlots)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			if remaining := n.raft().transport.campaign.competitorTimeLeft(lead.Term + 1); remaining > 0 {
				timer.Reset(remaining)
				continue
			}

			// Raft starts no new election for a candidate, which would then fail to follow the next leader.
			isCandidate := n.raft().State() == raft.Candidate
			return !isCandidate && n.leadership() == lead && n.leaderLoss(lead, lead.Leader) != nil
		case <-changed:
			var current Leadership
			if current, changed = n.Leadership(); current != lead {
				return false
			}
		case <-n.ctx.Done():
			return false
		}
	}
}

// standForElection makes raft start an election, as if a leader had asked this member to take
// over. It returns when raft has received the message.
func (t *Transport) standForElection() {
	answer := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: answer,
	}
	select {
	case t.consumer <- rpc:
	case <-t.done:
	}
}

// monitorExclusion makes this member stand for election in one special case: there is no leader, and
// the newest membership in this member's log gives it no vote, but is not committed. Raft does not
// let such a member stand. But it may be the only one that can win. Its log is longer than those
// of the others, and they need its vote, because they know an older membership (section 4.2.2 of
// Ongaro's dissertation). It then leads until the new membership is committed. standForElection
// skips the pre-votes, so monitorExclusion asks for them first.
func (n *Node) monitorExclusion() {
	for wait.For(n.ctx, n.cfg.ElectionTimeout) && n.ctx.Err() == nil {
		if ids := n.votersIfExcluded(); ids != nil && n.winsPreVote(ids, len(ids)/2+1) {
			n.cfg.Log.Info().Msg("starting an election although the latest, uncommitted membership excludes this member")
			n.raft().transport.standForElection()
		}
	}
}

// isVoter reports whether this member is a voter in the newest membership. A leader without a vote
// leads only until that membership is committed: see monitorExclusion.
func (n *Node) isVoter() bool { return slices.Contains(voters(n.configuration()), n.cfg.Self) }

// votersIfExcluded returns the voters of the newest membership if there is no leader and this member
// is a voter only in the committed membership. Otherwise it returns nil.
func (n *Node) votersIfExcluded() []uint64 {
	_, committed := n.Membership()
	ids := voters(n.configuration())
	if n.leadership().Leader != 0 || slices.Contains(ids, n.cfg.Self) || !slices.Contains(voters(encodeConfiguration(committed)), n.cfg.Self) {
		return nil
	}
	return ids
}

// winsPreVote requests pre-votes from the members in ids, and reports whether at least needed of them grant one.
func (n *Node) winsPreVote(ids []uint64, needed int) bool {
	last := raft.Log{Index: n.logs.Start(), Term: firstTerm} // if the log is empty, as after a restore
	index, err := n.logs.LastIndex()
	if err == nil && index > 0 {
		err = n.logs.GetLog(index, &last)
	}
	if err != nil {
		return false
	}

	t := n.raft().transport
	req := &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(serverID(n.cfg.Self)), Addr: []byte(t.LocalAddr()),
		},
		Term: n.Term() + 1, LastLogIndex: last.Index, LastLogTerm: last.Term,
	}

	granted := make(chan bool, len(ids))
	for _, id := range ids {
		go func() {
			var resp raft.RequestPreVoteResponse
			granted <- t.RequestPreVote(serverID(id), "", req, &resp) == nil && resp.Granted
		}()
	}

	for range ids {
		if needed <= 0 {
			break
		}
		if <-granted {
			needed--
		}
	}
	return needed <= 0
}
