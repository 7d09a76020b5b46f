package mesh

import (
	"context"
	"fmt"
	"time"
)

// Request is a frame for the peer's Config.Frames.
type Request struct {
	Kind Kind
	Lane Lane
	// Timeout is how long the sender waits for the answer, and before that for room in
	// the peer's queue.
	Timeout time.Duration
	// Encode appends the payload, for which there is room for Size bytes.
	Encode func([]byte) []byte
	Size   int
}

// Answer is the outcome of a request: a payload, or the reason why there is none.
type Answer struct {
	Payload []byte
	Err     error
}

// Request sends a request and returns its id. It waits only while the peer's queue has
// no room, or its bulk connection is being opened. Then exactly one Answer goes to answers,
// which must have room, unless Cancel comes first. After an error nothing was sent.
func (p *Peer) Request(r Request, answers chan Answer) (id uint64, err error) {
	return p.request(r, &pendingRequest{responses: answers})
}

// RequestFunc is Request for an answer that goes to a function. The goroutine that reads
// the peer's connection calls it, so it must not block.
func (p *Peer) RequestFunc(r Request, onAnswer func(Answer)) (id uint64, err error) {
	return p.request(r, &pendingRequest{onResponse: onAnswer})
}

func (p *Peer) request(r Request, pending *pendingRequest) (id uint64, err error) {
	id = p.mesh.lastID.Add(1)
	f := newOutFrame(frameRequest, id, r.Kind, r.Timeout, r.Size)
	f.b = r.Encode(f.b)
	if err := f.seal(); err != nil {
		return 0, err
	}
	err = p.addPending(id, pending)
	if err == nil && !p.trySend(r.Lane, f) {
		ctx, cancel := context.WithTimeout(p.mesh.ctx, r.Timeout)
		defer cancel()
		err = p.send(ctx, r.Lane, f)
	}
	if err != nil {
		p.Cancel(id)
		return 0, unsentError(err)
	}
	return id, nil
}

// Notify queues a frame that has no answer, or returns false. It never waits.
func (p *Peer) Notify(r Request) bool {
	f := newOutFrame(frameOneWay, 0, r.Kind, 0, r.Size)
	f.b = r.Encode(f.b)
	return f.seal() == nil && p.sendOrDrop(r.Lane, f)
}

// Cancel forgets a request. Its answer is dropped when it comes.
func (p *Peer) Cancel(id uint64) { p.removePending(id) }

// pendingRequest is a request that waits for its answer, which goes to either field.
type pendingRequest struct {
	responses  chan Answer // has room
	onResponse func(Answer)
	counted    bool // it is a call, and counts towards maxCalls
}

func (r *pendingRequest) deliver(a Answer) {
	if r.onResponse != nil {
		r.onResponse(a)
		return
	}
	r.responses <- a
}

func (p *Peer) addPending(id uint64, r *pendingRequest) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.counted && p.calls >= maxCalls {
		return fmt.Errorf("%w: %s", ErrBusy, p.idString)
	}
	p.pending[id] = r
	if r.counted {
		p.calls++
	}
	return nil
}

// removePending returns nil if the request is gone already.
func (p *Peer) removePending(id uint64) *pendingRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.pending[id]
	if r != nil {
		delete(p.pending, id)
		if r.counted {
			p.calls--
		}
	}
	return r
}

// failPendingLocked fails all requests. p.mu is held. A response callback may need that lock, so it runs on
// its own goroutine.
func (p *Peer) failPendingLocked() {
	lost := Answer{Err: fmt.Errorf("%w: %s", ErrConnectionLost, p.idString)}
	for _, r := range p.pending {
		if r.onResponse != nil {
			go r.onResponse(lost)
			continue
		}
		r.responses <- lost
	}
	clear(p.pending)
	p.calls = 0
}

// receiveResponse delivers a response, if its request is still pending.
func (p *Peer) receiveResponse(f Frame) {
	r := p.removePending(f.ID)
	if r == nil {
		return
	}
	if f.typ == frameFailure {
		r.deliver(Answer{Err: &CallError{Code: uint32(f.Kind), Text: string(f.Payload)}})
		return
	}
	r.deliver(Answer{Payload: f.Payload})
}
