package mesh

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// maxCalls bounds the calls to one peer that wait for an answer, and the
	// calls of one peer that are handled at a time.
	maxCalls = 1024
	// defaultCallTimeout bounds a call whose context has no deadline.
	defaultCallTimeout = 30 * time.Second
)

// Call sends a request and returns the response. ErrUnreachable, ErrBusy and
// ErrTooLarge are definite: nothing was sent. A *CallError is the error that the
// peer's handler returned. After ErrConnectionLost, errClosed or the end of ctx the
// outcome is unknown. Without a deadline in ctx it waits 30 seconds.
func (m *Mesh) Call(ctx context.Context, peer uint64, kind Kind, payload []byte) ([]byte, error) {
	p := m.Peer(peer)
	if p == nil {
		return nil, fmt.Errorf("%w: %x is not a peer", ErrUnreachable, peer)
	}

	answer := make(chan Answer, 1)
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(defaultCallTimeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}

	id, f, err := p.newCall(kind, payload, time.Until(deadline), answer)
	if err != nil {
		return nil, err
	}
	if err := p.send(ctx, laneOf(len(payload)), f); err != nil {
		p.Cancel(id)
		return nil, unsentError(err)
	}

	select {
	case a := <-answer:
		return a.Payload, a.Err
	case <-ctx.Done():
		p.Cancel(id)
		return nil, ctx.Err()
	case <-m.ctx.Done():
		p.Cancel(id)
		return nil, errClosed
	}
}

// StartCall sends a call without blocking, even if the peer's queue is full. The response or the failure goes
// to answers, which must have room for it. A caller that stops waiting must call cancel. If StartCall returns
// an error, nothing was sent.
func (m *Mesh) StartCall(peer uint64, kind Kind, payload []byte, timeout time.Duration, answers chan Answer) (cancel func(), err error) {
	p := m.Peer(peer)
	if p == nil {
		return nil, fmt.Errorf("%w: %x is not a peer", ErrUnreachable, peer)
	}
	id, f, err := p.newCall(kind, payload, timeout, answers)
	if err != nil {
		return nil, err
	}
	if !p.sendOrDrop(laneOf(len(payload)), f) {
		p.Cancel(id)
		return nil, p.unreachableError()
	}
	return func() { p.Cancel(id) }, nil
}

// newCall makes the frame of a call whose answer goes to answers.
func (p *Peer) newCall(kind Kind, payload []byte, timeout time.Duration, answers chan Answer) (id uint64, f *outFrame, err error) {
	id = p.mesh.lastID.Add(1)
	if len(payload) > MaxPayload {
		return id, nil, ErrTooLarge
	}
	if err := p.addPending(id, &pendingRequest{responses: answers, counted: true}); err != nil {
		return id, nil, err
	}
	f = newOutFrame(frameRequest, id, kind, timeout, len(payload))
	f.b = append(f.b, payload...)
	if err := f.seal(); err != nil {
		p.Cancel(id)
		return id, nil, err
	}
	return id, f, nil
}

// unsentError returns the error for a request that was never queued, and so was not sent.
func unsentError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w: its connection is not accepting data: %w", ErrUnreachable, err)
	}
	return err
}
