package mesh

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// bulkWait is how long frames wait for a missing bulk connection before they use the control connection.
// It allows for a handshake over a long distance whose first packet is lost.
const bulkWait = 2 * time.Second

var errNoControl = refuse(conclavepb.PeerRefusal_CLOSING, "the control connection of this bulk connection is closed")

// bulkSlot holds the bulk connection of a control connection. Peer.mu guards it.
type bulkSlot struct {
	session  *session
	filled   chan struct{} // closed when session is set
	deadline time.Time     // frames wait for session until then
}

func emptyBulkSlot() bulkSlot {
	return bulkSlot{filled: make(chan struct{}), deadline: time.Now().Add(bulkWait)}
}

// awaited reports whether the connection is missing, and frames should wait for it.
func (b bulkSlot) awaited() bool { return b.session == nil && time.Now().Before(b.deadline) }

func (s *session) isBulk() bool { return s.control != nil }

// dialBulkLoop keeps a bulk connection open for a control connection that this member has dialed. Its
// failures say nothing about the peer or about this member, so they never reach PeerStatus.
func (s *session) dialBulkLoop(via transport) {
	m := s.mesh
	retry := wait.Backoff{Min: m.times.Backoff, Max: maxBackoff}
	for first := true; ; first = false {
		bulk, err := s.dialBulk(via)
		if err == nil {
			if !first {
				s.peer.onFramesLost() // the peer may have responded on the previous one until now
			}
			retry.Reset()
			bulk.run()
		}

		select {
		case <-time.After(wait.Jitter(retry.Next())):
		case <-s.queueClosed:
			return
		case <-m.ctx.Done():
			return
		}
		if err != nil {
			s.logBulkFailure(err)
		}
	}
}

// dialBulk opens and attaches a bulk connection, with the address and the transport of s.
func (s *session) dialBulk(via transport) (*session, error) {
	connect := s.mesh.cfg.Dial
	if s.hint.Addr != "" {
		connect = s.mesh.hintDialer(s.hint)
	}
	return s.mesh.dialSession(s.mesh.ctx, s.peer, dialPlan{target: s.target, via: via, connect: connect, control: s})
}

func (s *session) logBulkFailure(err error) {
	p := s.peer
	p.mu.Lock()
	awaited := s.bulk.awaited()
	p.mu.Unlock()
	if awaited || !s.mesh.unidentifiedLog.Due("bulk "+p.idString, time.Minute, time.Now()) {
		return
	}
	s.mesh.cfg.Log.Warn().Func(logging.Member("remote-peer-id", p.id)).Err(err).
		Msg("cannot open a second connection to peer; large writes may delay heartbeats")
}

// attachBulk gives s to the control connection that its hello names. Both must lead to the same process
// over the same transport, so a bulk connection admits nobody who was not admitted before.
func (p *Peer) attachBulk(s *session) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.inbound {
		s.control = p.in
	}
	control := s.control
	if p.removed || control == nil || !s.belongsTo(control) {
		return errNoControl
	}
	if control.isRetired() {
		s.retire() // the peer may have sent frames on it already
		return nil
	}
	if control.closeCause() != nil {
		return errNoControl
	}

	if abandoned := control.bulk.session; abandoned != nil {
		abandoned.close(errReplaced)
		p.failPendingLocked()
	} else {
		close(control.bulk.filled)
	}
	control.bulk.session = s
	return nil
}

func (s *session) belongsTo(control *session) bool {
	named := s.pair == control.pair
	sameProcess := s.peer == control.peer && s.nonce == control.nonce
	return named && sameProcess && s.old == control.old
}

// detachBulk removes a closed bulk connection, and is idempotent. The peer stays connected, but pending
// requests fail, because any response may have been a large one.
func (p *Peer) detachBulk(s *session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	control := s.control
	if control.bulk.session != s {
		return
	}

	control.bulk = emptyBulkSlot()
	if *p.slot(control) == control {
		p.failPendingLocked()
	}
}

// closeBulk closes the bulk connection of a control connection that has ended. After a handover or an
// orderly close, the frames on it may still arrive; keepalive bounds that.
func (s *session) closeBulk(cause error) {
	orderly := errors.Is(cause, errClosedByPeer) || s.mesh.ctx.Err() != nil
	if orderly || s.isRetired() {
		return
	}

	s.peer.mu.Lock()
	defer s.peer.mu.Unlock()
	if bulk := s.bulk.session; bulk != nil {
		bulk.close(cause)
	}
}

// isOrphan reports whether s is a bulk connection that has outlived its control connection or its peer.
func (s *session) isOrphan() bool {
	if !s.isBulk() {
		return false
	}
	s.peer.mu.Lock()
	defer s.peer.mu.Unlock()
	if s.peer.removed {
		return true
	}
	return s.control.closeCause() != nil && !s.isRetired()
}

// routeLane returns the connection for a frame of that lane, or nil. If it is the control connection only
// because the bulk connection is still being opened, routeLane also returns the slot to wait for.
func (p *Peer) routeLane(l Lane) (s *session, opening *bulkSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	control := p.routeLocked()
	switch {
	case control == nil || l != Bulk:
		return control, nil
	case control.bulk.session != nil:
		return control.bulk.session, nil
	case control.bulk.awaited():
		return control, new(control.bulk)
	}
	return control, nil
}

// awaitRoute is routeLane, but waits for a bulk connection that is being opened. Otherwise the entries for
// a member that has just reconnected would fill its control connection, and later ones would overtake them.
func (p *Peer) awaitRoute(ctx context.Context, l Lane) (*session, error) {
	for {
		s, opening := p.routeLane(l)
		if s == nil {
			return nil, p.unreachableError()
		}
		if opening == nil {
			return s, nil
		}

		select {
		case <-opening.filled:
		case <-time.After(time.Until(opening.deadline)):
		case <-s.queueClosed:
			return s, nil // it refuses the frame, and the caller tries the next one
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
