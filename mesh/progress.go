package mesh

import "time"

// progressDelay is how long after the arrival of bulk data a member reports it. One report covers all
// data that has arrived meanwhile.
const progressDelay = 100 * time.Millisecond

// BulkProgress returns when the peer last reported that it had received more bytes of this member's Bulk
// frames, or zero if it never has. It reports about every 100 ms while bytes arrive, also in the middle of
// a frame. known is false if no reports can be expected: the peer is not connected, or has
// had no bulk connection for two seconds.
func (p *Peer) BulkProgress() (at time.Time, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	control := p.routeLocked()
	if control == nil {
		return p.progress, false
	}
	return p.progress, control.bulk.session != nil || control.bulk.awaited()
}

// nextFrame reads a frame. On a bulk connection it reports each part that arrives, except for pings and pongs.
func (s *session) nextFrame() (Frame, error) {
	if !s.isBulk() {
		return readFrame(s.br)
	}
	typ, err := peekType(s.br)
	if err != nil {
		return Frame{}, err
	}
	if typ == framePing || typ == framePong {
		return readFrame(s.br)
	}

	s.scheduleProgressReport()
	s.conn.reporter = s
	f, err := readFrame(s.br)
	s.conn.reporter = nil
	return f, err
}

// scheduleProgressReport schedules a report, unless one is scheduled already.
func (s *session) scheduleProgressReport() {
	if s.reportDue.CompareAndSwap(false, true) {
		time.AfterFunc(progressDelay, s.reportProgress)
	}
}

// reportProgress uses a control connection, because s may be busy in both directions, or retired.
func (s *session) reportProgress() {
	s.reportDue.Store(false)
	control := s.peer.route()
	if control == nil || control.nonce != s.nonce {
		return // another process may not know this type of frame
	}

	report := newOutFrame(frameProgress, s.pair, 0, 0, 0)
	if report.seal() == nil {
		control.enqueueOrDrop(Urgent, report)
	}
}

// receiveProgress records a report. It counts as a sign of life on the bulk connection of that pair, whose
// own pings may wait behind the data.
func (p *Peer) receiveProgress(pair uint64) {
	p.mu.Lock()
	p.progress = time.Now()
	p.mu.Unlock()

	m := p.mesh
	m.keepaliveMu.Lock()
	defer m.keepaliveMu.Unlock()
	for s := range m.keptAlive {
		if s.peer == p && s.pair == pair && s.isBulk() {
			s.conn.recordRead()
		}
	}
}
