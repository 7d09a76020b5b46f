package proposal

import (
	"context"

	"github.com/conclave-kv/conclave/member/shares"
)

// awaitTurn makes requests that take long to apply wait for each other, so that others are
// applied in between. At most one of each member is in the log and not applied. The turn ends with
// the answer, which may come after the client has given up.
func (p *Proposer) awaitTurn(ctx context.Context, f shares.Flow, w *waiter) error {
	waiting, cancel := context.WithTimeout(ctx, p.cfg.RequestTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	switch err := p.heavy.Begin(waiting, f); {
	case err == nil:
		w.turn = &p.heavy
		return nil
	case p.ctx.Err() != nil:
		return ErrStopped
	case ctx.Err() != nil:
		return ContextError(ctx)
	default:
		return ErrTooManyRequests
	}
}

// endTurn ends the turn, if the request has one. It is called when the outcome is known, or
// nothing was proposed.
func (w *waiter) endTurn() {
	if w.turn != nil {
		w.turn.End()
		w.turn = nil
	}
}
