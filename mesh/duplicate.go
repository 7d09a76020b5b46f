package mesh

import (
	"errors"
	"time"
)

// Duplicate yields an error that wraps ErrDuplicate when this process must exit because another one runs
// under its ID: peers have refused this one for ten seconds in a row, and they are at least as many as the
// peers that are connected to it. The error says where the other process is. A process that was replaced
// because it did not respond to pings also learns that here. Only refusals at the addresses of SetPeers
// count. Duplicate yields again while they continue.
func (m *Mesh) Duplicate() <-chan error { return m.duplicate }

// recordDial records since when the peer has refused this process as a duplicate. Any other result of a dial resets that.
func (p *Peer) recordDial(err error) {
	var refused *RefusedError
	duplicate := errors.As(err, &refused) && refused.ByPeer && errors.Is(err, ErrDuplicate)
	p.mu.Lock()
	switch {
	case !duplicate:
		p.duplicateSince = time.Time{}
	case p.duplicateSince.IsZero():
		p.duplicateSince = time.Now()
	}
	p.mu.Unlock()
	if duplicate {
		p.mesh.checkDuplicate(err)
	}
}

// checkDuplicate decides whether this process must exit. If as many peers accept it as refuse it, both
// processes exit, which is safer than running both.
func (m *Mesh) checkDuplicate(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	refusing, accepting := 0, 0
	for _, p := range m.peers {
		p.mu.Lock()
		switch {
		case !p.duplicateSince.IsZero() && time.Since(p.duplicateSince) >= m.times.Duplicate:
			refusing++
		case p.in != nil || p.out != nil:
			accepting++
		}
		p.mu.Unlock()
	}

	if refusing == 0 || refusing < accepting {
		return
	}
	select {
	case m.duplicate <- err:
	default: // already reported
	}
}
