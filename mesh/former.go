package mesh

import (
	"context"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// KnowRemoved sets the function that reports which IDs were removed from the cluster. Their hellos are
// refused with ErrRemoved, and their connections close after Times.Grace. It may be called at any time;
// removed must not block.
func (m *Mesh) KnowRemoved(removed func(id uint64) bool) {
	m.removed.Store(&removed)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if !p.listed() {
			m.unlistLocked(p)
		}
	}
}

func (m *Mesh) isRemoved(id uint64) bool {
	removed := m.removed.Load()
	return removed != nil && (*removed)(id)
}

// refuseRemoved returns an error for an ID that was removed. It admits any other unknown ID: that member may
// have been added since this one last heard of a change, and may be the only one that can report the change.
// While a joining member replays the log, that applies to every member that was added after it.
func (m *Mesh) refuseRemoved(id uint64) error {
	if m.isRemoved(id) {
		return refuse(conclavepb.PeerRefusal_REMOVED, "member %x was removed from the cluster; "+
			"to use its host again, run \"conclave member add\", then run \"conclave reset\" on that host, and start it with --initial-cluster-state existing. "+
			"If it was evicted, reinstall the host first, and add it with --join-token", id)
	}
	return nil
}

// unlistLocked stops dialing a member that SetPeers no longer names. The connections of a removed member stay
// for Times.Grace, so that it can still learn of its removal. Those of any other member stay open.
func (m *Mesh) unlistLocked(p *Peer) {
	removed := m.isRemoved(p.id)
	if !p.listed() && !removed {
		return // it is not being dialed, and may stay connected
	}

	graceCtx, connected := p.stopDialling(removed)
	if !connected {
		m.dropLocked(p)
		return
	}
	if graceCtx == nil {
		return // it was not removed, or its grace period has already begun
	}

	m.wg.Go(func() {
		wait.For(graceCtx, m.times.Grace)
		m.mu.Lock()
		defer m.mu.Unlock()
		if graceCtx.Err() == nil {
			m.dropLocked(p)
		}
	})
}

func (m *Mesh) dropLocked(p *Peer) {
	delete(m.peers, p.id)
	p.close()
}

// stopDialling returns the context of a removed peer's grace period, or nil if none begins. The context ends
// early if SetPeers names the peer again.
func (p *Peer) stopDialling(removed bool) (graceCtx context.Context, connected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopDial != nil {
		p.stopDial()
		p.stopDial = nil
	}
	if removed && p.stopGrace == nil {
		graceCtx, p.stopGrace = context.WithCancel(p.mesh.ctx)
	}
	return graceCtx, p.in != nil || p.out != nil
}
