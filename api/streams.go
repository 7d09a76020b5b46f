package api

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// leaderlessTimeouts is the grace period of streams with `hasleader`, in election timeouts. It counts from the
// loss of the leader, for open and new streams alike.
const leaderlessTimeouts = 3

// streams has the open streams, and the unary calls that wait in a queue, so that the server
// can end them. It ends calls that require a leader when there has been none for a while. It
// ends all of them at Close; otherwise a graceful stop would wait until the clients end them. A
// handler notices by its Context.
type streams struct {
	leader        func() uint64
	leaderChanged func() <-chan struct{} // see StatusBackend.LeaderChanged
	leaving       func() bool            // see Options.Leaving
	checkInterval time.Duration          // time between checks for a leader: one election timeout

	mu           sync.Mutex
	open         map[*openStream]struct{}
	closeErr     error         // set at Close: the error with which new streams end at once
	missedChecks int           // periodic checks since a leader was last known
	elected      chan struct{} // closed and replaced whenever a check finds a leader
}

type openStream struct {
	cancel      context.CancelCauseFunc
	needsLeader bool
}

func newStreams(o Options) *streams {
	return &streams{
		leader:        o.Backend.Leader,
		leaderChanged: o.Backend.LeaderChanged,
		leaving:       o.Leaving,
		checkInterval: o.ElectionTimeout,
		open:          make(map[*openStream]struct{}),
		elected:       make(chan struct{}),
	}
}

// add returns a context whose cause says why the server ended the stream. The caller must call
// done when the stream has ended.
func (s *streams) add(ctx context.Context, needsLeader bool) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	o := &openStream{cancel: cancel, needsLeader: needsLeader}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closeErr != nil {
		cancel(s.closeErr)
		return ctx, func() {}
	}
	s.open[o] = struct{}{}
	return ctx, func() {
		s.mu.Lock()
		delete(s.open, o)
		s.mu.Unlock()
		cancel(nil)
	}
}

// awaitLeader returns nil as soon as this member knows a leader. It fails when the grace period is over, and at
// once if the member is leaving.
func (s *streams) awaitLeader(ctx context.Context) error {
	ctx, done := s.add(ctx, true)
	defer done()

	s.mu.Lock()
	elected := s.elected
	graceOver := s.missedChecks >= leaderlessTimeouts
	s.mu.Unlock()

	if s.leader() != 0 {
		return nil
	}
	if graceOver || s.isLeaving() {
		return s.leaderlessError()
	}

	select {
	case <-elected:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// watch checks for a leader until ctx is done. It also checks at each change of leadership, so that separate
// elections do not add up, such as the one before a member's start and a handover right after it.
func (s *streams) watch(ctx context.Context) {
	tick := time.NewTicker(s.checkInterval)
	defer tick.Stop()

	for {
		changed := s.leaderChanged()
		if s.leader() != 0 {
			s.leaderFound()
		}

		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick.C:
			if s.leader() == 0 {
				s.leaderMissed()
			}
		}
	}
}

// leaderFound resets the grace period, and releases the calls in awaitLeader.
func (s *streams) leaderFound() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.missedChecks = 0
	close(s.elected)
	s.elected = make(chan struct{})
}

// leaderMissed counts a check without a leader. After the grace period, it ends the calls that require one.
func (s *streams) leaderMissed() {
	s.mu.Lock()
	s.missedChecks++
	graceOver := s.missedChecks >= leaderlessTimeouts
	s.mu.Unlock()

	if graceOver {
		s.cancelOpen(s.leaderlessError(), false)
	}
}

func (s *streams) isLeaving() bool { return s.leaving != nil && s.leaving() }

// leaderlessError is for a call that requires a leader while this member knows none. etcd's client cancels its
// watches at "no leader". If only this member is leaving, they should resume at another one instead.
func (s *streams) leaderlessError() error {
	if s.isLeaving() {
		return rpctypes.ErrGRPCStopped
	}
	return rpctypes.ErrGRPCNoLeader
}

// close ends every stream, present and future.
func (s *streams) close() {
	s.mu.Lock()
	s.closeErr = rpctypes.ErrGRPCStopped
	s.mu.Unlock()
	s.cancelOpen(rpctypes.ErrGRPCStopped, true)
}

// cancelOpen cancels all open streams, or only those that require a leader.
func (s *streams) cancelOpen(cause error, all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for o := range s.open {
		if all || o.needsLeader {
			o.cancel(cause)
			delete(s.open, o)
		}
	}
}
