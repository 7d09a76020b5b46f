package mesh

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

var (
	errSessionClosed = errors.New("session is closed")
	errReplaced      = errors.New("replaced by a newer connection")
	errRetired       = errors.New("handed over to a newer connection")
	errSuperseded    = errors.New("the peer is unresponsive, and another process uses its member ID")
	errNotListed     = errors.New("no longer a member")
	errSilent        = errors.New("timed out waiting for data from the peer")
	errExpired       = errors.New("the peer's certificate expired")
)

// session is one open connection with a peer: a control connection, or the bulk connection of one.
//
// Two goroutines serve it: run reads, and writeLoop writes the queued frames. The goroutine that queues a
// small frame writes it itself if the queue is empty, the connection is idle and the write does not block,
// because waking writeLoop would cost more. So a peer that reads nothing delays only its own queue.
// Mesh.keepaliveLoop pings and detects silence.
type session struct {
	mesh      *Mesh
	peer      *Peer
	inbound   bool
	old       bool // it uses Config.Old
	instance  string
	nonce     uint64   // of the peer's process
	target    string   // URL that was dialled
	raw       net.Conn // closed directly: TLS's close_notify could block
	conn      *timedConn
	br        *bufio.Reader
	renews    bool                // it takes the place of one that is still open
	expires   time.Time           // expiry of the peer's certificate; zero for none
	peerCerts []*x509.Certificate // presented by the peer
	renewAt   time.Time           // when we dial the next one; zero for not at all
	skew      time.Duration

	incarnation, starts string // in the peer's hello
	level               peerLevel

	pair      uint64      // shared by a control connection and its bulk connection
	bulk      bulkSlot    // of a control connection
	control   *session    // of a bulk connection; otherwise nil
	reportDue atomic.Bool // reportProgress is scheduled

	hint Hint // zero unless it was dialed at a hinted address

	done        chan struct{} // closed by close
	queueClosed chan struct{} // closed once the queue takes nothing more
	detached    chan struct{} // closed when run has detached it
	wake        chan struct{} // the queue is not empty

	writeMu   sync.Mutex // held while writing; locked before mu
	bw        *bufio.Writer
	lastWrite time.Time // when something was written last

	mu          sync.Mutex
	cause       error
	queue       sendQueue
	handover    handover
	probed      chan struct{} // closed at the answer to a ping sent since the probe began; or nil
	probeSentAt time.Duration // since the mesh's start
}

func newSession(m *Mesh, raw, conn net.Conn, br *bufio.Reader) *session {
	timed := &timedConn{Conn: conn, start: m.start}
	timed.direct, _ = raw.(*directConn)
	s := &session{
		mesh: m, raw: raw, br: br, conn: timed,
		bw:          bufio.NewWriterSize(timed, 64<<10),
		done:        make(chan struct{}),
		queueClosed: make(chan struct{}),
		detached:    make(chan struct{}),
		wake:        make(chan struct{}, 1),
	}
	s.writeMu.Lock() // until run: the hello's answer goes first
	return s
}

func (s *session) direction() string {
	if s.inbound {
		return "inbound"
	}
	return "outbound"
}

// close ends the session; the first cause stays.
func (s *session) close(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return
	}
	s.cause = closeReason(cause)
	close(s.done)
	if !s.handover.retired {
		close(s.queueClosed)
	}
	s.raw.Close()
	s.mesh.old.remove(s.raw)
}

func (s *session) closeCause() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cause
}

// run serves an attached session until it ends.
func (s *session) run() {
	s.conn.setPeer(s.peer)
	s.writeMu.Unlock()
	stop := context.AfterFunc(s.mesh.ctx, func() { s.raw.SetWriteDeadline(time.Now().Add(closeFlushTimeout)) })
	defer stop()
	s.mesh.startKeepalive(s)
	defer s.mesh.stopKeepalive(s)

	var writer sync.WaitGroup
	writer.Go(s.writeLoop)
	if !s.inbound && !s.isBulk() {
		s.ping() // measures the round trip
	}

	for {
		f, err := s.nextFrame()
		if s.old && s.mesh.old.isClosed() {
			err = errOldClosed // frames may still be buffered
		}
		if err != nil {
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
				s.peer.receiveFailures.Inc()
			}
			if !s.sendingFinalFrame() {
				s.close(err)
			}
			break
		}
		s.handleFrame(f)
	}

	writer.Wait()
	cause := s.closeCause()
	if s.handover.retired && !errors.Is(cause, errRetired) {
		s.peer.onFramesLost()
	}
	s.peer.detach(s, cause)
	s.closeBulk(cause)
	close(s.detached)
}

// handleFrame must not block, because it runs on the goroutine that reads the connection.
func (s *session) handleFrame(f Frame) {
	switch f.typ {
	case frameResponse, frameFailure:
		s.peer.receiveResponse(f)
	case frameRequest, frameOneWay:
		s.peer.receiveRequest(s, f)
	case framePing:
		// A pong has the ping's timestamp and this member's clock, 8 bytes each.
		pong := newOutFrame(framePong, 0, 0, 0, 16)
		pong.b = append(pong.b, f.Payload[:min(8, len(f.Payload))]...)
		pong.b = binary.BigEndian.AppendUint64(pong.b, uint64(time.Now().UnixNano()))
		if pong.seal() == nil {
			s.enqueueOrDrop(Urgent, pong)
		}
	case framePong:
		if len(f.Payload) == 16 && !s.isBulk() { // on a bulk connection, the round trip would include queuing
			sent := time.Duration(binary.BigEndian.Uint64(f.Payload))
			s.receivePong(sent)
			roundTrip := time.Since(s.mesh.start) - sent
			peerClock := time.Unix(0, int64(binary.BigEndian.Uint64(f.Payload[8:])))
			s.peer.recordRoundTrip(roundTrip, time.Until(peerClock)+roundTrip/2)
		}
	case frameProgress:
		s.peer.receiveProgress(f.ID)
	case frameEnd:
		s.receiveEnd()
	}
}

// send queues f, waiting for room until ctx ends. After an error f was not
// sent; it is released except after errSessionClosed, when the caller may try
// another session.
func (s *session) send(ctx context.Context, l Lane, f *outFrame) error {
	for {
		queued, room := s.enqueue(l, f)
		if queued {
			return nil
		}
		select {
		case <-room:
		case <-s.queueClosed:
			return errSessionClosed
		case <-ctx.Done():
			f.release()
			return ctx.Err()
		}
	}
}

// enqueue queues f unless its lane is full. Otherwise room is closed when the lane may have space again.
func (s *session) enqueue(l Lane, f *outFrame) (queued bool, room <-chan struct{}) {
	if hook := s.mesh.cfg.Intercept; hook != nil && !hook(s.peer.id, f.b, s.inject) {
		f.release()
		return true, nil
	}
	return s.push(l, f)
}

func (s *session) push(l Lane, f *outFrame) (queued bool, room <-chan struct{}) {
	s.mu.Lock()
	if s.cause != nil || s.handover.retired {
		s.mu.Unlock()
		return false, s.queueClosed
	}
	if !s.queue.add(l, f) {
		defer s.mu.Unlock()
		return false, s.queue.spaceFreed()
	}
	s.mu.Unlock()
	// Frames in Latest are often replaced, so they are left to writeLoop and not written by the caller.
	if l == Latest || !s.writeNow() {
		s.wakeWriter()
	}
	return true, nil
}

// wakeWriter makes writeLoop look at the queue.
func (s *session) wakeWriter() { wait.Signal(s.wake) }

func (s *session) enqueueOrDrop(l Lane, f *outFrame) {
	if queued, _ := s.enqueue(l, f); !queued {
		f.release()
	}
}

func (s *session) inject(raw []byte) { s.push(Bulk, &outFrame{b: raw}) }
