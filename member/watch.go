package member

import "github.com/conclave-kv/conclave/kv"

// NewWatchStream makes a stream of watches on this member's state. The caller must close it.
// When the Member stops, the stream's Next returns kv.ErrClosed.
func (m *Member) NewWatchStream() *kv.Stream { return m.machine.Hub().NewStream() }

// AwaitsCommits reports whether a write or a watch on this member waits for the log, or a client has
// recently read its state without waiting. It is meant for raftstore.Config.CommitAwaited.
func (m *Member) AwaitsCommits() bool {
	return m.proposer.Pending() > 0 || m.machine.Hub().Watched() || m.hasSerializableReaders()
}

// routeWatches passes applied changes on to the streams. It has its own goroutine, so that
// applying entries does not wait for it.
func (m *Member) routeWatches() {
	hub := m.machine.Hub()
	defer hub.Close()
	for {
		select {
		case <-hub.Wake():
			hub.Route()
		case <-m.ctx.Done():
			return
		}
	}
}
