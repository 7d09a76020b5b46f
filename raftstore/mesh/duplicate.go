package mesh

import (
	"errors"
	"time"
)

// Duplicate yields an error that wraps ErrDuplicate when this process must end, because
// another one runs under its id: peers have refused this one for ten seconds in a row, and
// no more peers than these are connected with it. The error says where the other process
// is. A process that was replaced because it did not answer pings learns it here too.
// Only refusals at the addresses of SetPeers count. It yields again while they continue.
func (m *Mesh) Duplicate() <-chan error { return m.duplicate }

func (p *Peer) noteDial(err error) {
	var refused *RefusedError
	duplicate := errors.As(err, &refused) && refused.ByPeer && errors.Is(err, ErrDuplicate)
	p.mu.Lock()
	switch {
	case !duplicate:
		p.duplicate = time.Time{}
	case p.duplicate.IsZero():
		p.duplicate = time.Now()
	}
	p.mu.Unlock()
	if duplicate {
		p.mesh.checkDuplicate(err)
	}
}

// checkDuplicate decides whether this process must end. If as many peers are for it as
// against it, both processes end: two that run are the greater evil.
func (m *Mesh) checkDuplicate(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	against, with := 0, 0
	for _, p := range m.peers {
		p.mu.Lock()
		switch {
		case !p.duplicate.IsZero() && time.Since(p.duplicate) >= m.times.Duplicate:
			against++
		case p.in != nil || p.out != nil:
			with++
		}
		p.mu.Unlock()
	}
	if against == 0 || against < with {
		return
	}
	select {
	case m.duplicate <- err:
	default: // said already
	}
}
