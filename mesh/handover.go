package mesh

import (
	"bufio"
	"time"
)

// handover closes a session that another one has replaced. Nothing more is queued. Each side sends its queued
// frames and then a final frame. Once both have, no frame can have been lost.
type handover struct {
	retired     bool
	since       time.Time
	endSent     bool // this side's final frame was sent
	endReceived bool // the peer's final frame was received
}

// retire begins the handover; it returns false if the session is closed. The session must
// have been replaced in its slot before: a sender that finds it retired then finds the new
// one.
func (s *session) retire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return false
	}
	s.handover.retired = true
	s.handover.since = time.Now()
	close(s.queueClosed)
	s.wakeWriter()
	return true
}

// flushEnd flushes. If the session is retired, it first writes this side's final frame.
func (s *session) flushEnd(bw *bufio.Writer) error {
	s.mu.Lock()
	mustSendEnd := s.handover.retired && !s.handover.endSent
	s.mu.Unlock()
	if !mustSendEnd {
		return bw.Flush()
	}

	f := newOutFrame(frameEnd, 0, 0, 0, 0)
	if err := f.seal(); err != nil {
		return err
	}
	_, err := bw.Write(f.b)
	f.release()
	if err == nil {
		err = bw.Flush()
	}
	if err != nil {
		return err
	}

	s.mu.Lock()
	s.handover.endSent = true
	complete := s.handover.endReceived
	s.mu.Unlock()
	if complete {
		s.close(errRetired)
	}
	return nil
}

func (s *session) receiveEnd() {
	s.mu.Lock()
	s.handover.endReceived = true
	complete := s.handover.endSent
	s.mu.Unlock()
	if complete {
		s.close(errRetired)
	}
}

// sendingFinalFrame reports whether the peer's final frame has arrived and this side's is being sent. The peer
// closes the connection when it receives that frame, possibly before the writer has recorded that it was
// sent. The writer then closes the session.
func (s *session) sendingFinalFrame() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sendingEnd := s.handover.retired && !s.handover.endSent
	return s.cause == nil && sendingEnd && s.handover.endReceived
}

func (s *session) isRetired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.handover.retired
}

// bulkHandoverTimeout bounds the handover of a bulk connection that is not silent. It allows for a full queue
// at 100 kB/s.
const bulkHandoverTimeout = 5 * time.Minute

// handoverOverdue says whether the handover takes too long.
func (s *session) handoverOverdue(now time.Time) bool {
	limit := s.mesh.times.Write
	if s.isBulk() {
		limit = bulkHandoverTimeout
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.handover.retired && now.Sub(s.handover.since) > limit
}

// probe sends a ping, and returns a channel that is closed when the pong arrives.
func (s *session) probe() <-chan struct{} {
	s.mu.Lock()
	if s.probed == nil {
		s.probed = make(chan struct{})
		s.probeSentAt = time.Since(s.mesh.start)
	}
	pong := s.probed
	s.mu.Unlock()
	s.ping()
	return pong
}

// receivePong notes the answer to a ping that was sent at that time.
func (s *session) receivePong(sent time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.probed != nil && sent >= s.probeSentAt {
		close(s.probed)
		s.probed = nil
	}
}
