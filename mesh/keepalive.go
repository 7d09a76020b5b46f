package mesh

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// startKeepalive makes keepaliveLoop check s until stopKeepalive. The first session starts the loop.
func (m *Mesh) startKeepalive(s *session) {
	s.conn.recordRead()
	m.keepaliveMu.Lock()
	defer m.keepaliveMu.Unlock()
	if m.keptAlive == nil {
		m.keptAlive = map[*session]struct{}{}
		m.wg.Go(m.keepaliveLoop)
	}
	m.keptAlive[s] = struct{}{}
}

func (m *Mesh) stopKeepalive(s *session) {
	m.keepaliveMu.Lock()
	defer m.keepaliveMu.Unlock()
	delete(m.keptAlive, s)
}

// keepaliveLoop checks all connections at each interval, so that an idle member wakes up
// once for all of them.
func (m *Mesh) keepaliveLoop() {
	for range wait.Every(m.ctx, m.times.Ping) {
		m.keepaliveMu.Lock()
		sessions := slices.Collect(maps.Keys(m.keptAlive))
		m.keepaliveMu.Unlock()
		now := time.Now()
		for _, s := range sessions {
			s.keepalive(now)
		}
	}
}

// keepalive closes a connection that is silent or whose peer is no longer trusted. Only the side that dialed
// pings, because the ping and the pong show both sides that the other is alive.
func (s *session) keepalive(now time.Time) {
	silence := now.Sub(s.mesh.start) - time.Duration(s.conn.lastRead.Load())
	if err := s.checkRevoked(); err != nil {
		s.close(err)
		return
	}
	// This member may have learned its incarnation ID or the cluster's level after the hello.
	if err := cmp.Or(s.mesh.checkIncarnation(s.peer.id, s.incarnation), s.mesh.checkLevel(s.peer.id, s.level)); err != nil {
		s.close(err)
		return
	}
	if err := s.mesh.checkRejected(Hello{From: s.peer.id, Instance: s.instance, Incarnation: s.incarnation, Starts: s.starts}); err != nil {
		s.close(err)
		return
	}

	switch {
	case silence > s.mesh.times.Silence:
		s.close(errSilent)
	case silence > s.mesh.times.Write && s.conn.inWrite.Load():
		s.close(errSilent)
	case s.isOrphan():
		s.close(errNoControl)
	case !s.expires.IsZero() && now.After(s.expires):
		s.close(errExpired)
	case s.handoverOverdue(now):
		s.close(errReplaced)
	case !s.inbound:
		s.ping()
	}
}

// ping queues a ping whose 8-byte payload is the send time, in nanoseconds since the mesh started.
func (s *session) ping() {
	ping := newOutFrame(framePing, 0, 0, 0, 8)
	ping.b = binary.BigEndian.AppendUint64(ping.b, uint64(time.Since(s.mesh.start)))
	if ping.seal() == nil {
		s.enqueueOrDrop(Urgent, ping)
	}
}
