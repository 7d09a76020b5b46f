package lease

import (
	"context"
	"time"
)

// majority confirms this member's term for pins. One confirmation serves all renewals that arrived before it was
// requested, so a paused disk causes few messages however many renewals wait.
type majority struct {
	host Host

	turn    chan struct{} // holds a value while a caller uses the fields below
	term    uint64        // of the last confirmation
	askedAt time.Time     // when that was requested
}

func newMajority(host Host) *majority {
	return &majority{host: host, turn: make(chan struct{}, 1)}
}

// confirmedAfter reports whether a majority of the members was in term at some time after since.
func (m *majority) confirmedAfter(ctx context.Context, term uint64, since time.Time) bool {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return false
	}
	if m.term == term && m.askedAt.After(since) {
		return true
	}

	now := time.Now()
	if !m.host.ConfirmMajority(ctx, term) {
		return false
	}
	m.term = term
	m.askedAt = now
	return true
}
