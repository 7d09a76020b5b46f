package raftstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Leadership is the leader and the term that this member knows.
type Leadership struct {
	// Leader is the leader's member id, 0 if none is known.
	Leader uint64
	// Term is the newest term that this member has seen.
	Term uint64
}

// openTermRetryInterval is the pause after a failed attempt to open a term.
const openTermRetryInterval = 100 * time.Millisecond

// leadership follows raft's events: it announces changes, and opens each term
// this member leads.
type leadership struct {
	node        *Node
	events      chan struct{} // with room for one: run has to check again
	changes     atomic.Uint64 // leaders seen, including the first
	unplanned   atomic.Uint64 // see UnplannedElections
	opening     sync.WaitGroup
	openingTerm atomic.Bool // a term is being opened

	mu      sync.Mutex
	current Leadership
	since   time.Time     // when the leader, or having none, last changed
	changed chan struct{} // closed at the next change
}

func newLeadership(n *Node) *leadership {
	return &leadership{node: n, events: make(chan struct{}, 1), since: time.Now(), changed: make(chan struct{})}
}

// observe is the filter of raft's observer. Raft's goroutines call it for every event. It wakes
// run for changes of the leader or the state, and passes no event on, because an observer's
// channel may be full and lose one.
func (l *leadership) observe(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState:
		l.wake()
	}
	return false
}

// wake makes run check the leadership again.
func (l *leadership) wake() { wait.Signal(l.events) }

func (l *leadership) run() {
	for {
		lead := l.refresh()
		if lead.Leader != 0 {
			l.node.raft().transport.campaign.recordLeader()
		}

		mustOpen := lead.Leader == l.node.cfg.Self && l.node.openTerm.Load() != lead.Term && l.node.isVoter()
		if mustOpen && l.openingTerm.CompareAndSwap(false, true) {
			l.opening.Go(func() { l.openTerm(lead.Term) })
		}
		select {
		case <-l.events:
		case <-l.node.ctx.Done():
			return
		}
	}
}

// refresh announces the leadership if it has changed.
func (l *leadership) refresh() Leadership {
	lead := l.node.leadership()
	l.mu.Lock()
	defer l.mu.Unlock()
	if lead == l.current {
		return lead
	}
	succeedsLeader := lead.Leader == l.node.cfg.Self && l.changes.Load() > 0
	if succeedsLeader && l.node.raft().transport.transferredTerm.Load() != lead.Term {
		l.unplanned.Add(1)
	}
	if lead.Leader != 0 && l.current.Leader != lead.Leader {
		l.changes.Add(1)
	}
	if l.current.Leader != lead.Leader {
		l.since = time.Now()
	}
	l.current = lead
	l.announce()
	return lead
}

// known returns the announced leadership, and when the leader last changed or was lost.
func (l *leadership) known() (Leadership, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current, l.since
}

func (l *leadership) wakeWaiters() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.announce()
}

// announce closes the channel of Leadership. l.mu is held.
func (l *leadership) announce() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// openTerm proposes the command that opens this member's term as leader. No read is confirmed
// before that command is applied.
func (l *leadership) openTerm(term uint64) {
	n := l.node
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	err := n.Propose(ctx, term, n.cfg.OpenTerm(term))
	if err == nil {
		n.openTerm.Store(term)
		l.wakeWaiters()
	} else {
		if !errors.Is(err, ErrNotLeader) {
			n.cfg.Log.Warn().Err(err).Uint64("term", term).Msg("failed to commit the first entry of the term")
		}
		wait.For(n.ctx, openTermRetryInterval)
	}
	l.openingTerm.Store(false)
	l.wake() // for a term that began meanwhile
}

func (n *Node) leadership() Leadership { return leadershipOf(n.raft()) }

// leadershipOf reads the leader and the term, both from the same term. Raft clears the leader
// before it sets a new term. If the leader were read before that and the term after it, the old
// leader would seem to lead the new term. A caller would then wait for an answer of the old
// leader, which may have stopped, while another one leads.
func leadershipOf(r interface {
	CurrentTerm() uint64
	LeaderWithID() (raft.ServerAddress, raft.ServerID)
}) Leadership {
	for term := r.CurrentTerm(); ; {
		_, id := r.LeaderWithID()
		leader, err := memberID(string(id))
		if err != nil {
			leader = 0
		}
		before := term
		if term = r.CurrentTerm(); term == before {
			return Leadership{Leader: leader, Term: term}
		}
	}
}

// Leadership returns the present leadership, and a channel that is closed when it changes or
// when this member has opened its term.
func (n *Node) Leadership() (Leadership, <-chan struct{}) {
	n.leaders.mu.Lock()
	changed := n.leaders.changed
	n.leaders.mu.Unlock()
	return n.leadership(), changed
}

// LeaderChanges returns how many changes of the leader this member has seen.
func (n *Node) LeaderChanges() uint64 { return n.leaders.changes.Load() }

// UnplannedElections returns how many elections this member has won without a transfer of leadership. An election does
// not count if the member has known no leader since its start, as when a cluster forms.
func (n *Node) UnplannedElections() uint64 { return n.leaders.unplanned.Load() }

// Silence returns how long ago this member last led or heard from a leader, to within an election timeout. If
// it never has, it counts from the start. A vote for a candidate does not count as contact, because the
// candidate may lack a majority.
func (n *Node) Silence() time.Duration {
	lead, since := n.leaders.known()
	switch lead.Leader {
	case 0:
		return time.Since(since)
	case n.cfg.Self:
		return 0
	}
	if contact := n.raft().LastContact(); !contact.IsZero() {
		return time.Since(contact)
	}
	return 0 // raft was restarted, and has just learned the leader
}
