package autopilot

import (
	"cmp"
	"time"
)

const (
	// MaxSize is the largest target size that an operator can set.
	MaxSize = 9
	// defaultDeadAfter is the default of --replace-dead-after with --autopilot.
	defaultDeadAfter = time.Minute
	// MaxAdditions is how many members a leader adds at most within AdditionWindow. That also limits
	// removals: each needs a substitute, a lower target size, or a host that has left.
	MaxAdditions = 10
	// AdditionWindow is how long an addition counts.
	AdditionWindow = 5 * time.Minute
	// catchUpLimit is how long a learner may take to catch up while another host waits for its place.
	catchUpLimit = time.Hour
	// termWindow is how long a term counts against a member that should lead.
	termWindow = time.Hour
)

// Options are the settings of a member with --autopilot.
type Options struct {
	// Seed is the first target size that the settings describe, or 0.
	Seed int
	// Discover returns the peer URLs in the latest answer of discovery, or why there is none. It
	// must not block.
	Discover func() ([]string, error)
	// OwnMembers takes the place of Discover if discovery knows only the founders. The list of hosts is then the
	// cluster's members, and those that autopilot has removed.
	OwnMembers bool
}

// Policy says what a leader may do, and how long it waits first.
type Policy struct {
	// Manage is --autopilot. Without it, the leader only replaces dead voters with learners.
	Manage      bool
	MaxLearners int
	// Tick is the time between two observations.
	Tick time.Duration
	// Cooldown is the minimum time between two changes.
	Cooldown time.Duration
	// StabilizationTime is how long a learner must be ready before it is promoted.
	StabilizationTime time.Duration
	// DeadAfter is how long a member must be disconnected to count as dead; 0 means never.
	// DepartedAfter takes its place for a member that has also left discovery, if a substitute is ready.
	DeadAfter, DepartedAfter time.Duration
	// RejoinDelay is how long the membership must be unchanged before a removed host becomes a learner that
	// is not needed. It may be about to be stopped, as when a cluster is scaled down.
	RejoinDelay time.Duration
	// Grace is how long a voter must be down, or missing after a manual change, before such a host is needed.
	Grace time.Duration
	// TransferDelay is how long a member with a higher priority must be ready before it becomes the leader.
	// It doubles with each of its recent terms.
	TransferDelay time.Duration
}

// NewPolicy derives a policy from a member's settings.
func NewPolicy(manage bool, deadAfter, electionTimeout time.Duration, maxLearners int) Policy {
	p := Policy{
		Manage: manage, MaxLearners: maxLearners, DeadAfter: deadAfter,
		Tick: min(electionTimeout/2, time.Second), Cooldown: electionTimeout, TransferDelay: 10 * electionTimeout,
	}
	if manage {
		p.StabilizationTime = 5 * electionTimeout
		p.DepartedAfter = 5 * electionTimeout
		p.RejoinDelay = 30 * electionTimeout
		p.Grace = 10 * electionTimeout
		p.DeadAfter = cmp.Or(deadAfter, max(defaultDeadAfter, 10*electionTimeout))
	}
	return p
}

func (p Policy) stable(m Member) bool { return m.Ready && m.Stable >= p.StabilizationTime }

// recovered reports whether the down time of a connected member starts from zero again. A connection alone
// is not enough, because a member that crashes in a loop connects at each start.
func (p Policy) recovered(m Member) bool { return m.Ready || m.Up >= p.DeadAfter }

// absent reports whether no member is connected to m, and it has been down for the duration d.
func absent(m Member, d time.Duration) bool { return !m.Connected && m.Witness == "" && m.Down >= d }

// departed reports whether m has been absent, and missing from discovery, for the duration d.
func (p Policy) departed(m Member, d time.Duration) bool {
	return p.Manage && absent(m, d) && m.Unlisted >= d
}

// stuck reports whether a learner is running, but is not going to be ready.
func (p Policy) stuck(m Member) bool {
	staysFull := m.Full && m.Unready >= p.DeadAfter
	return staysFull || m.Unready >= catchUpLimit
}

// dead reports whether a substitute may take the place of m.
func (p Policy) dead(m Member) bool {
	timedOut := p.DeadAfter > 0 && absent(m, p.DeadAfter)
	return timedOut || (m.Started && p.departed(m, p.DepartedAfter))
}
