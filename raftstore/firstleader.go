package raftstore

import (
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// preVotePollInterval is how often startFirstElection asks whether enough voters of a new cluster would
// vote for this member.
const preVotePollInterval = 20 * time.Millisecond

// startFirstElection starts the first election without waiting for raft's timers, where no leader can exist yet: in
// a new cluster, and in a cluster of one member. This member stands for election as soon as all others are
// connected and would vote for it. After one election slot, a majority is enough. The members of a new
// cluster take turns, as in monitorLeaderLoss. If this fails, raft's timers start the election.
func (n *Node) startFirstElection() {
	ids := voters(n.configuration())
	slices.Sort(ids)
	turn := slices.Index(ids, n.cfg.Self)
	begin := n.leadership()
	mayHaveLeader := begin.Leader != 0 || (len(ids) > 1 && begin.Term != firstTerm)
	if turn < 0 || mayHaveLeader {
		return
	}

	others := slices.Delete(slices.Clone(ids), turn, turn+1)
	began := time.Now()
	part := n.cfg.ElectionTimeout / electionSlots
	for wait.For(n.ctx, time.Duration(turn)*part); n.ctx.Err() == nil && time.Since(began) < electionSlots*part; wait.For(n.ctx, preVotePollInterval) {
		enough := len(others)
		if time.Since(began) >= part {
			enough = len(ids) / 2
		}

		wanted := n.winsPreVote(others, enough)
		switch {
		case n.leadership() != begin:
			return
		case wanted:
			n.raft().transport.standForElection()
			return
		}
	}
}
