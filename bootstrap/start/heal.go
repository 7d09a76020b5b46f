package start

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/storage/copies"
)

// A host sets at most maxHealings rolled-back directories aside within HealingWindow. A volume that is restored
// at every boot needs an operator.
const (
	maxHealings   = 3
	HealingWindow = 24 * time.Hour
)

// Commit identifies a committed log entry. It is part of the protocol between hosts.
type Commit struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Began is when the term began, in Unix nanoseconds, or 0. Members that were rolled back use terms again.
	Began int64 `json:"began,omitempty"`
}

// Rollback is the evidence that a host gathers only if it MayHeal.
type Rollback struct {
	// Committed is the last entry that the data directory knows to be committed. If it is nil, Failure says why.
	Committed *Commit
	Failure   string
	// Healings counts those of Record.Healed that are within HealingWindow.
	Healings int
}

// LeaderView is a leader's response to a host whose member was rolled back. Versions up to 0.4.0 send none.
type LeaderView struct {
	// Quorum: a majority has confirmed the leader since the request arrived.
	Quorum bool `json:"quorum,omitempty"`
	// Connected: a process was connected as that member meanwhile, so it may be part of that majority.
	Connected bool `json:"connected,omitempty"`
	// HasCommitted: the leader has committed the entry in the request.
	HasCommitted bool `json:"has_committed,omitempty"`
}

// MayHeal reports whether the member was rolled back, and autopilot could replace it. Such a member never resumes:
// the other hosts only decide whether it is set aside or refused.
func (e Evidence) MayHeal() bool {
	starting := e.Running == nil && e.Recovery == nil
	canRejoin := e.Settings.CanRejoin && !e.Settings.JoinToken // an empty directory would present the spent token
	return starting && canRejoin && e.Dir.Content == Member && e.RolledBack()
}

// healRollback sets a rolled-back member aside, if its cluster needs nothing from it. The member may have forgotten
// votes, so its host must join under a new ID.
func healRollback(e Evidence) Step {
	if !e.MayHeal() {
		return Step{}
	}
	incarnation := e.Dir.Cluster.Incarnation
	fellows := filter(e.ClusterPeers(), func(p Peer) bool { return p.Incarnation == incarnation })
	leader, hasQuorum := find(fellows, func(p Peer) bool { return p.Leader != nil && p.Leader.Quorum })
	hasTwin := slices.ContainsFunc(fellows, func(p Peer) bool { return p.Member == e.Dir.Member })
	limit := quorumTimeouts * e.Settings.ElectionTimeout

	switch {
	case incarnation == "" || !e.Record.Is(e.Dir.Cluster):
		return e.notHealed("it lacks the incarnation ID of this host's cluster").refuse()
	case e.wasRejected(fellows):
		return e.notHealed("the cluster has rejected it as a copy").refuse()
	case e.Rollback.Committed == nil:
		return e.notHealed("it cannot be compared with the leader's data%s", suffix(e.Rollback.Failure)).refuse()
	case e.Rollback.Healings >= maxHealings:
		return e.notHealed("this host has already replaced %d such directories in 24 hours", e.Rollback.Healings).refuse()
	case !hasQuorum:
		return e.notHealed("no leader confirms a quorum without this member").wait(limit)
	case hasTwin || leader.Leader.Connected: // after a power cut, the leader takes a moment to drop the connection
		return e.notHealed("another process runs as this member").wait(limit)
	case !leader.Leader.HasCommitted:
		return e.notHealed("it may have writes that the leader at %s lacks", leader.URL).refuse()
	}
	return Step{Action: Heal, Cluster: []Peer{leader}}
}

// wasRejected reports whether the data directory or one of the peers knows that the directory is a copy.
func (e Evidence) wasRejected(peers []Peer) bool {
	return e.Dir.RejectedAs != "" || slices.ContainsFunc(peers, func(p Peer) bool {
		_, rejected := copies.Find(p.Copies, e.Dir.Member, e.Dir.Starts)
		return rejected
	})
}

// notHealed returns the problem of a rolled-back directory, with the reason why it stays in place.
func (e Evidence) notHealed(format string, args ...any) Problem {
	p := e.rollbackProblem()
	p.Reason += ". Autopilot does not replace the directory, because " + fmt.Sprintf(format, args...)
	return p
}
