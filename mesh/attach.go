package mesh

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// attach gives a session whose hello was accepted to its peer. It refuses the session
// while another process runs under the same id.
func (m *Mesh) attach(s *session, h handshake, inbound bool) error {
	s.inbound = inbound
	s.instance = h.instance
	s.nonce = h.nonce
	s.pair = h.pair
	s.renews = h.renews
	s.expires = h.peerExpiry
	s.peerCerts = h.peerCerts
	s.skew = h.skew
	s.incarnation = h.incarnation
	s.starts = h.starts
	s.level = h.level
	if h.bulk {
		s.peer = m.Peer(h.from)
		if s.peer == nil {
			return errNoControl
		}
		return s.peer.attachBulk(s)
	}

	p, err := m.getOrCreatePeer(h.from)
	if err != nil {
		return err
	}
	s.peer = p
	// anyAlive detaches the sessions of a process that does not respond, so the next attempt can succeed.
	for {
		duplicates, err := p.attach(s)
		if len(duplicates) == 0 {
			return err
		}
		if m.anyAlive(duplicates) {
			if m.cfg.Copy != nil {
				m.cfg.Copy(h.hello())
			}
			return refuse(conclavepb.PeerRefusal_DUPLICATE, "%s", duplicateText(p, duplicates))
		}
	}
}

// attach makes s the connection of its direction. If another process has connections, it returns those
// instead. The connection that s replaces is handed over if s renews it, and is otherwise closed, because its
// dialer has abandoned it.
//
// The peer's responses arrive on the connection that this member dialed. When that is replaced, pending
// requests fail: the peer may have responded on the old one, which it still considered open, and they would
// wait forever. The peer uses the new connection once it has responded to the hello.
func (p *Peer) attach(s *session) (duplicates []*session, err error) {
	p.mu.Lock()
	if p.removed {
		p.mu.Unlock()
		return nil, refuse(conclavepb.PeerRefusal_NOT_MEMBER, "member %x was just removed", p.id)
	}

	for _, live := range []*session{p.in, p.out} {
		if live != nil && live.nonce != s.nonce {
			duplicates = append(duplicates, live)
		}
	}
	if len(duplicates) > 0 {
		p.mu.Unlock()
		return duplicates, nil
	}

	slot := p.slot(s)
	old := *slot
	*slot = s
	s.bulk = emptyBulkSlot()

	p.instance = s.instance
	p.starts = s.starts
	p.level = s.level
	p.skew = s.skew
	wasDisconnected := p.connectedSince.IsZero()
	if wasDisconnected {
		p.connectedSince = time.Now()
	}
	if p.in != nil && p.out != nil {
		p.lastErr = nil
	}

	handedOver := old != nil && s.renews && old.retire()
	if handedOver && old.bulk.session != nil && !old.bulk.session.retire() {
		p.failPendingLocked() // it has just broken
	}
	if !handedOver && (old != nil || !s.inbound) {
		p.failPendingLocked()
	}
	p.mesh.metrics.setActive(p, true)
	p.mu.Unlock()

	if old != nil && !handedOver {
		old.close(errReplaced)
	}
	p.mesh.notifyChanged()
	if wasDisconnected {
		p.logConnected(s.direction())
	}
	if wasDisconnected && s.inbound {
		wait.Signal(p.appeared)
	}
	return nil, nil
}

func (p *Peer) slot(s *session) **session {
	if s.inbound {
		return &p.in
	}
	return &p.out
}

// detach removes a closed session, and is idempotent. Pending requests fail, including those sent on the
// other connection, because their response may have been on this one.
func (p *Peer) detach(s *session, cause error) {
	if s.isBulk() {
		p.detachBulk(s)
		return
	}

	p.mu.Lock()
	slot := p.slot(s)
	if *slot != s {
		p.mu.Unlock()
		return
	}

	*slot = nil
	p.failPendingLocked()
	disconnected := p.in == nil && p.out == nil
	removed := p.removed
	if disconnected {
		p.connectedSince = time.Time{}
		p.mesh.metrics.setActive(p, false)
	}
	p.mu.Unlock()

	if removed {
		return
	}
	p.recordClose(fmt.Errorf("connection %s: %w", s.direction(), cause), disconnected)
}

// onFramesLost is called when a replaced connection ended before all frames on it had
// arrived.
func (p *Peer) onFramesLost() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failPendingLocked()
}

// anyAlive pings the sessions in duplicates, which belong to one process, and reports whether it responds
// within half an election timeout. If it does not, they are closed and detached.
func (m *Mesh) anyAlive(duplicates []*session) bool {
	timer := time.NewTimer(m.cfg.ElectionTimeout / 2)
	defer timer.Stop()

	responded := make([]<-chan struct{}, len(duplicates))
	for i, s := range duplicates {
		responded[i] = s.probe()
	}

	// All sessions share one timeout. After it, the remaining ones are checked without waiting.
	timedOut := false
	for i, s := range duplicates {
		if !timedOut {
			select {
			case <-responded[i]:
			case <-s.done:
			case <-timer.C:
				timedOut = true
			case <-m.ctx.Done():
				return true
			}
		}
		select {
		case <-responded[i]:
			return true
		default:
		}
	}

	for _, s := range duplicates {
		s.close(errSuperseded)
		s.peer.detach(s, s.closeCause())
	}
	return false
}

// duplicateText tells the newcomer where the other process is.
func duplicateText(p *Peer, duplicates []*session) string {
	var where []string
	instance := ""
	for _, s := range duplicates {
		instance = s.instance
		if s.inbound {
			where = append(where, "connected from "+s.raw.RemoteAddr().String())
		} else {
			where = append(where, "answering at "+cmp.Or(s.hint.Addr, s.target))
		}
	}
	return fmt.Sprintf("two processes run under one member id: another one is member %x, %s (data directory %s); "+
		"stop one of them, and never start a copy of a data directory", p.id, strings.Join(where, ", "), instance)
}
