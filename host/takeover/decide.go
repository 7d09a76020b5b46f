package takeover

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// Evidence has the reports of one round.
type Evidence struct {
	Self  Report   // has a Position
	Peers []Report // one for each other member that responds now
	// InGracePeriod: silent voters may be about to respond, because this member has just started, or one has Vanished.
	InGracePeriod bool
	// Force: --force-new-cluster makes this member the only voter.
	Force bool
}

// An Action is the kind of a Step.
type Action string

// The actions.
const (
	Wait    Action = "wait"
	Refuse  Action = "refuse"  // exit, with the directory unchanged
	Convert Action = "convert" // its own database becomes the starting state
	Adopt   Action = "adopt"   // it takes the starting state of another member
)

// A Step is the result of Decide.
type Step struct {
	Action Action
	// Reason and Remedy explain Wait and Refuse. A wait that needs no operator has no remedy.
	Reason string
	Remedy problem.Code
	// Start and Members describe the cluster for Adopt. With Fetch, the member's own database is of no use.
	Start   State
	Members []Member
	Fetch   bool
}

// Decide returns the next step of a member.
func Decide(e Evidence) Step {
	if e.Force {
		return e.force()
	}
	if e.Self.Position.Restored && !slices.ContainsFunc(e.Peers, Report.hasLog) {
		return Step{Action: Convert} // the operator has chosen this state, as with conclave snapshot restore
	}
	if serving := filter(e.Peers, func(r Report) bool { return r.Serving }); len(serving) > 0 {
		return e.joinLate(serving)
	}

	c := e.compare()
	if i := slices.IndexFunc(e.Peers, func(r Report) bool { return r.Successor }); i >= 0 {
		reason := fmt.Sprintf("the cluster was recovered without this member, and continues on %s", c.name(e.Peers[i].ID))
		return Step{Action: Refuse, Reason: reason, Remedy: joinSuccessor}
	}
	if i := slices.IndexFunc(e.Peers, e.losesWritesWith); i >= 0 {
		return c.extraWritesStep(fmt.Sprintf("etcd has committed writes here that are not in the state with which %s was converted", c.name(e.Peers[i].ID)))
	}
	if !c.isMajority(c.eligible) {
		return c.noMajorityStep()
	}

	silent := c.missingVoters(c.all)
	switch obstacle := c.unsafeReason(); {
	case obstacle != "" && len(silent) > 0:
		return Step{Action: Wait, Reason: fmt.Sprintf("%s; no response from %v", obstacle, silent), Remedy: c.unreachableRemedy()}
	case obstacle != "":
		return c.refuse(obstacle)
	case c.source.Start != nil:
		return e.adopt(c.start, c.members)
	case c.source.ID != e.Self.ID:
		return Step{Action: Wait, Reason: fmt.Sprintf("%s has the newest database, and converts it first", c.name(c.source.ID))}
	case slices.ContainsFunc(e.Peers, func(r Report) bool { return r.Intent == Convert }):
		return Step{Action: Wait, Reason: "another member is converting its database"}
	case e.InGracePeriod && len(silent) > 0:
		return Step{Action: Wait, Reason: fmt.Sprintf("no response from %v", silent)}
	}
	return Step{Action: Convert}
}

// force decides as if this member were the only voter. Unlike etcd's flag, it drops no entry that may be committed.
func (e Evidence) force() Step {
	alone := e.Self
	alone.Members = []Member{{ID: alone.ID}}
	step := Decide(Evidence{Self: alone})
	if step.Action == Refuse && (comparison{members: e.Self.Members}).voterCount() > 1 {
		step.Remedy = forceEtcd // without the flag, etcd would have no quorum
	}
	return step
}

// losesWritesWith reports whether this member would lose writes in the cluster of a converted peer. A peer that was
// restored has no such cluster yet, unless it serves.
func (e Evidence) losesWritesWith(peer Report) bool {
	restored := peer.Position != nil && peer.Position.Restored
	if peer.Start == nil || (restored && !peer.Serving) {
		return false
	}
	return e.Self.isAheadOf(*peer.Start) || e.Self.diverges(peer)
}

// joinLate decides for a member whose cluster already has a quorum. Its uncommitted entries no longer matter.
func (e Evidence) joinLate(serving []Report) Step {
	const runs = "the cluster already runs conclave, and "
	converted := filter(serving, func(r Report) bool { return r.Start != nil })
	switch self, listed := Find(serving[0].Members, e.Self.ID); {
	case slices.ContainsFunc(converted, e.losesWritesWith):
		reason := fmt.Sprintf("etcd has committed writes here that its starting state (revision %d) lacks", converted[0].Start.Revision)
		return Step{Action: Refuse, Reason: runs + reason, Remedy: joinEmpty}
	case self.Name != "":
		return Step{Action: Refuse, Reason: runs + "this member has run in it with another directory", Remedy: readmit}
	case len(converted) == 0 && slices.ContainsFunc(e.Peers, func(r Report) bool { return r.Start != nil }):
		return Step{Action: Wait, Reason: runs + "its converted members are still starting"}
	case len(converted) == 0:
		return Step{Action: Refuse, Reason: runs + "none of its running members was converted from etcd", Remedy: joinEmpty}
	case !listed:
		return removed()
	}
	return Step{Action: Adopt, Start: *converted[0].Start, Members: serving[0].Members, Fetch: true}
}

func (e Evidence) adopt(start State, members []Member) Step {
	if _, listed := Find(members, e.Self.ID); !listed {
		return removed()
	}
	return Step{Action: Adopt, Start: start, Members: members, Fetch: e.Self.Position.Revision != start.Revision}
}

func removed() Step {
	return Step{Action: Refuse, Reason: "this member was removed from its cluster", Remedy: addAgain}
}

// A comparison relates the reports to the best candidate for the starting state.
type comparison struct {
	all      []Report // by ID, so that all members give the same reason
	eligible []Report // those whose etcd directory is known, and has this member's history
	source   Report   // the witness with the starting state; zero if there is none
	start    State
	members  []Member
}

func (e Evidence) compare() comparison {
	c := comparison{all: append([]Report{e.Self}, e.Peers...), members: e.Self.Members}
	slices.SortFunc(c.all, func(a, b Report) int { return cmp.Compare(a.ID, b.ID) })
	c.eligible = filter(c.all, func(r Report) bool {
		if r.Position == nil {
			return r.Start != nil // earlier versions converted only a database that had all writes of its log
		}
		// If there are two histories, a member that fits both supports neither.
		disagrees := func(third Report) bool { return r.diverges(third) != e.Self.diverges(third) }
		return r.hasLog() && !slices.ContainsFunc(c.all, disagrees)
	})

	candidates := filter(c.eligible, func(r Report) bool {
		self, _ := Find(r.Members, r.ID)
		return r.Start != nil || !self.Learner // only a leader can send its database
	})
	if len(candidates) == 0 {
		return c
	}

	c.source = slices.MaxFunc(candidates, func(a, b Report) int {
		return cmp.Or(cmp.Compare(a.progress(), b.progress()), cmp.Compare(a.state().Index, b.state().Index))
	})
	c.start = c.source.state()
	if len(c.source.Members) > 0 {
		c.members = c.source.Members
	}
	return c
}

// progress ranks a member by how far its takeover has come.
func (r Report) progress() int {
	switch {
	case r.HasRun:
		return 2
	case r.Start != nil:
		return 1
	}
	return 0
}

// state returns the starting state that a witness has, or would have.
func (r Report) state() State {
	if r.Start != nil {
		return *r.Start
	}
	return State{Index: r.Position.Index, Revision: r.Position.Revision}
}

// unsafeReason says why the starting state may lack something that etcd has committed. It is empty if it cannot.
func (c comparison) unsafeReason() string {
	const behind = "etcd's WAL contains writes that are not in its database file"
	for _, r := range filter(c.eligible, Report.hasLog) {
		if r.Position.Change > c.start.Index {
			return fmt.Sprintf("etcd's membership was changing: %s has a change in entry %d", c.name(r.ID), r.Position.Change)
		}
		if r.isAheadOf(c.start) {
			return fmt.Sprintf("%s: entry %d is committed, but the newest database is at entry %d", behind, r.Position.LastWrite, c.start.Index)
		}
		// A write may be committed if the voters that are not known to lack it form a quorum.
		for _, write := range r.Position.Pending {
			holders := c.missingVoters(filter(c.eligible, func(w Report) bool { return w.lacks(write) }))
			if write.Index > c.start.Index && len(holders) >= c.quorum() {
				return fmt.Sprintf("%s: entry %d may be committed, but the newest database is at entry %d", behind, write.Index, c.start.Index)
			}
		}
	}
	return ""
}

// missingVoters returns the voters that have none of these reports.
func (c comparison) missingVoters(reports []Report) []Member {
	return filter(c.members, func(m Member) bool {
		return !m.Learner && !slices.ContainsFunc(reports, func(r Report) bool { return r.ID == m.ID })
	})
}

func (c comparison) voterCount() int { return len(c.missingVoters(nil)) }
func (c comparison) quorum() int     { return c.voterCount()/2 + 1 }

func (c comparison) isMajority(reports []Report) bool {
	return c.voterCount()-len(c.missingVoters(reports)) >= c.quorum()
}

func (c comparison) name(id uint64) string {
	m, _ := Find(c.members, id)
	return "member " + m.String()
}
