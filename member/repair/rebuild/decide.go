package rebuild

import (
	"cmp"
	"slices"
)

// peerState says how another member responded.
type peerState int

const (
	unreachable peerState = iota // not connected, starting or stopping: it may have anything
	outdated                     // its version cannot help
	repairing                    // it is in the repair stage too
	running
)

// peer is the state of another member, as observed in one round.
type peer struct {
	id       uint64
	state    peerState
	failures int // how often its state could not be used
	status
}

// facts are the observations of one round.
type facts struct {
	minIndex   uint64 // the lowest position of a state that fits the log
	replayable bool   // the log has all entries
	mayMerge   bool   // a merge may still succeed
	removed    bool   // a member says that this one was removed
	// graceElapsed: the others have had time to connect.
	graceElapsed bool
	// membersKnown: peers has every other member, because the state file's membership is known.
	membersKnown bool
	peers        []peer
	// valueOnly: the damage is that of one value, which the other members may lack too.
	valueOnly bool
	entry     *entryFacts // nil unless an entry needs that value
}

// entryFacts are about an entry whose result depends on a value that no member has supplied.
type entryFacts struct {
	index   uint64
	first   bool // see halt.First
	missing bool // this member has durably given up its copy
	// reconfigured: the membership changes after the entry, so peers may lack a member that applied it.
	reconfigured bool
	// confirmed: allStuck was true in the previous round too. The members are not asked at the same
	// instant, and a value may move between them.
	confirmed bool
}

type actionKind int

const (
	await       actionKind = iota // wait for the next round
	pull                          // copy the state file of a peer
	replay                        // rebuild the state from this member's log
	merge                         // combine the intact parts of damaged state files
	markMissing                   // durably give up this member's copy of a value
	declareLost                   // declare that value lost
	stop                          // exit without a repair
)

// action is the next step of a repair.
type action struct {
	kind     actionKind
	peer     uint64 // of pull
	minIndex uint64 // of pull
	reason   string // of await and stop
}

// decide returns the next action.
func decide(f facts) action {
	if f.removed {
		return action{kind: stop, reason: "this member was removed from the cluster"}
	}

	allResponded := f.membersKnown && !f.anyPeer(unreachable)
	doneWaiting := f.graceElapsed || allResponded
	if f.entry != nil {
		return decideEntry(f, doneWaiting)
	}

	source, found := f.source(f.minIndex)
	downgrade := found && source.downgrades()
	untried := found && source.failures == 0
	preferReplay := f.replayable && downgrade
	mergeDue := f.mayMerge && source.failures%mergeEvery == 0
	switch {
	case f.valueOnly && f.replayable:
		return action{kind: replay}
	case downgrade && !f.replayable && !doneWaiting:
		return action{kind: await, reason: "waiting for a member with checksums to connect"}
	case untried && !preferReplay:
		return action{kind: pull, peer: source.id, minIndex: f.minIndex}
	case f.replayable && (doneWaiting || found):
		return action{kind: replay}
	case found && !mergeDue:
		return action{kind: pull, peer: source.id, minIndex: f.minIndex}
	case !doneWaiting && !found:
		return action{kind: await, reason: "waiting for the other members to connect"}
	case f.mayMerge:
		return action{kind: merge}
	case len(f.peers) == 0:
		return action{kind: stop, reason: "there is no other member, and the log no longer has all entries"}
	case f.allPeers(outdated):
		return action{kind: stop, reason: "the other members run a version that cannot send their database for a repair"}
	}
	return action{kind: await, reason: "waiting for a healthy member"}
}

// decideEntry returns the next action for an entry that needs a value.
func decideEntry(f facts, doneWaiting bool) action {
	e := f.entry
	source, found := f.source(max(f.minIndex, e.index))
	preferred := source.failures == 0 && !source.downgrades()

	switch {
	case found && source.downgrades() && !doneWaiting:
		return action{kind: await, reason: "waiting for a member with checksums to connect"}
	case found && (preferred || !f.replayable):
		return action{kind: pull, peer: source.id, minIndex: max(f.minIndex, e.index)}
	case !doneWaiting:
		return action{kind: await, reason: "waiting for the other members to connect"}
	case f.replayable:
		return action{kind: replay}
	case !e.first && len(f.peers) == 0:
		return action{kind: stop, reason: "there is no other copy of the value, and a client may have received the result of that entry before the last shutdown"}
	case !e.missing:
		return action{kind: markMissing}
	case f.allStuck() && e.confirmed:
		return action{kind: declareLost}
	}
	return action{kind: await, reason: "waiting for a member that has a value that a committed request needs"}
}

// stuck reports whether this member has never applied the entry, and never can with the value. A log with
// all entries has the value, even if the state file does not.
func (f facts) stuck() bool {
	if f.entry == nil {
		return false
	}
	return f.entry.first && f.entry.missing && !f.replayable
}

// allStuck reports whether all members are stuck. Then the value can count as lost from that entry on,
// and no result changes.
func (f facts) allStuck() bool {
	if !f.stuck() {
		return false
	}
	allKnown := f.membersKnown && !f.entry.reconfigured
	return allKnown && !slices.ContainsFunc(f.peers, func(p peer) bool { return !p.Stuck })
}

// mergeEvery is the number of failed pulls from each source between two attempts to merge.
const mergeEvery = 3

// downgrades reports whether the state of p lacks checksums, which the log or another member may provide.
// It is the last choice, but must remain one: p may need this member to add its own checksums.
func (p peer) downgrades() bool { return !p.Checksums }

// source returns the best member from which to pull a state at index or beyond. It prefers checksums, and
// avoids the leader.
func (f facts) source(index uint64) (best peer, found bool) {
	candidates := slices.DeleteFunc(slices.Clone(f.peers), func(p peer) bool {
		return p.state != running || p.Applied < max(index, 1)
	})
	if len(candidates) == 0 {
		return peer{}, false
	}
	rank := map[bool]int{true: 1} // orders false before true
	return slices.MinFunc(candidates, func(a, b peer) int {
		return cmp.Or(cmp.Compare(a.failures, b.failures), cmp.Compare(rank[b.Checksums], rank[a.Checksums]),
			cmp.Compare(rank[a.Leader], rank[b.Leader]), cmp.Compare(b.Applied, a.Applied))
	}), true
}

func (f facts) anyPeer(p peerState) bool {
	return slices.ContainsFunc(f.peers, func(e peer) bool { return e.state == p })
}

func (f facts) allPeers(p peerState) bool {
	return !slices.ContainsFunc(f.peers, func(e peer) bool { return e.state != p })
}
