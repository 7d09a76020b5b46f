package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// receiveRequest gives a request that came on s to the handler of its kind. It does not block.
func (p *Peer) receiveRequest(s *session, f Frame) {
	if f.Kind >= FrameKinds && p.mesh.cfg.Frames != nil {
		p.mesh.cfg.Frames(p, f)
		return
	}

	h, quick := p.mesh.handlers(f.Kind)
	if quick != nil {
		if answer, ok := quick(p.id, f.Payload); ok {
			p.respondOn(s, f, answer)
			return
		}
	}
	if h == nil {
		p.Refuse(f, CodeNoHandler, fmt.Sprintf("nobody answers calls of kind %d here", f.Kind))
		return
	}

	if p.activeHandlers.Add(1) > maxCalls {
		p.activeHandlers.Add(-1)
		p.Refuse(f, CodeBusy, "too many calls are being handled")
		return
	}
	p.mesh.wg.Go(func() {
		defer p.activeHandlers.Add(-1)
		ctx, cancel := context.WithTimeout(p.mesh.ctx, cmp.Or(f.wait, defaultCallTimeout))
		defer cancel()
		payload, err := h(ctx, p.id, f.Payload)
		if f.Answered() && !errors.Is(err, wait.ErrNoResponse) {
			p.Respond(f.ID, payload, err)
		}
	})
}

// respondOn is TryRespond on the control connection of the request, as long as that takes frames.
func (p *Peer) respondOn(s *session, f Frame, payload []byte) {
	if s.isBulk() || laneOf(len(payload)) == Bulk {
		p.TryRespond(f, payload)
		return
	}
	if !f.Answered() {
		return
	}
	if out := newResponse(f.ID, payload); out != nil {
		if queued, _ := s.enqueue(Urgent, out); !queued {
			p.sendOrDrop(Urgent, out)
		}
	}
}

// TryRespond answers a request if the peer's queue has room. It never waits.
func (p *Peer) TryRespond(f Frame, payload []byte) {
	if !f.Answered() {
		return
	}
	if out := newResponse(f.ID, payload); out != nil {
		p.sendOrDrop(laneOf(len(payload)), out)
	}
}

// Refuse answers a request with an error, and counts it as one that could not be
// received. It never waits.
func (p *Peer) Refuse(f Frame, code uint32, text string) {
	p.receiveFailures.Inc()
	if !f.Answered() {
		return
	}
	if out := newFailure(f.ID, &CallError{Code: code, Text: text}); out != nil {
		p.sendOrDrop(Urgent, out)
	}
}

// Respond answers a request with a payload or an error, waiting for room for up to
// Times.Write. An answer that cannot be sent is dropped: the caller learns of the lost
// connection, or its deadline passes.
func (p *Peer) Respond(id uint64, payload []byte, err error) {
	if err == nil && len(payload) > MaxPayload {
		err = ErrTooLarge
	}
	var f *outFrame
	if err != nil {
		f = newFailure(id, asCallError(err))
	} else {
		f = newResponse(id, payload)
	}
	p.sendResponse(laneOf(len(payload)), f)
}

// RespondWith is Respond for a small payload that encode appends; there is room for size
// bytes.
func (p *Peer) RespondWith(id uint64, size int, encode func([]byte) ([]byte, error)) {
	f := newOutFrame(frameResponse, id, 0, 0, size)
	payload, err := encode(f.b)
	if err != nil {
		f.release()
		p.sendResponse(Urgent, newFailure(id, asCallError(err)))
		return
	}
	f.b = payload
	if f.seal() == nil {
		p.sendResponse(Urgent, f)
	}
}

// sendResponse starts a timer only if it must wait, because each append has a response.
func (p *Peer) sendResponse(l Lane, f *outFrame) {
	if f == nil || p.trySend(l, f) {
		return
	}

	ctx, cancel := context.WithTimeout(p.mesh.ctx, p.mesh.times.Write)
	defer cancel()
	_ = p.send(ctx, l, f)
}

// newResponse returns nil for a payload that is too large.
func newResponse(id uint64, payload []byte) *outFrame {
	f := newOutFrame(frameResponse, id, 0, 0, len(payload))
	f.b = append(f.b, payload...)
	if f.seal() != nil {
		return nil
	}
	return f
}

// maxFailureText bounds the text of an error that is sent to a peer, in bytes.
const maxFailureText = 4 << 10

func newFailure(id uint64, e *CallError) *outFrame {
	text := e.Text[:min(len(e.Text), maxFailureText)]
	f := newOutFrame(frameFailure, id, Kind(e.Code), 0, len(text))
	f.b = append(f.b, text...)
	if f.seal() != nil {
		return nil
	}
	return f
}
