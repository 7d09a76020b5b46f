package grpcserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// A conn is one connection. One goroutine reads it. Every goroutine that has something to send
// appends it to the output, and one of them at a time writes.
type conn struct {
	*Server
	net         net.Conn
	baseCtx     context.Context // of all calls; has the peer, and never ends
	httpHandler http.Handler    // for requests that are not gRPC; nil: they are refused
	reader      *bufio.Reader
	framer      *http2.Framer // reads for the reader; writes to out, under mu

	// Used only by the reader goroutine.
	headers      headerReader
	unackedBytes int64 // bytes received since the last WINDOW_UPDATE for the connection
	pings        pingGuard
	inlineScore  int // consecutive sequential calls, minus slowPenalty for each slow one

	inline atomic.Pointer[call] // the call whose handler runs on the reader goroutine, or nil
	swept  atomic.Bool          // the sweeper checks this connection

	createdAt time.Time
	lastRead  atomic.Int64 // age at the last read, in nanoseconds

	mu                 sync.Mutex
	keepaliveTimer     *time.Timer      // the next keepalive check; nil: disabled
	lastPing           int64            // age when the client was pinged last
	calls              map[uint32]*call // open streams
	streams            int              // those among calls that are not unary
	lastStreamID       uint32           // the highest stream of the client
	goAwayStreamID     uint32           // the highest stream that the final GOAWAY accepts
	refuseAll          bool             // the final GOAWAY was sent: later streams are ignored
	closeReason        error            // why the server closes the connection; nil: it does not
	expiry             *time.Timer      // resets calls after their deadlines; nil until a call has one
	expiryAt           int64            // the deadline that it is set for, as an age; 0: none
	draining           bool
	ended              bool   // nothing is written any more
	abandoned          int    // running calls that the client has reset
	controlFrames      int    // consecutive frames without a request
	controlFramesAt    uint64 // the value of sent before the first of them
	controlFramesSince int64  // when the first of them came
	output
	connMemory
	checker
}

func newConn(s *Server, nc net.Conn, authInfo credentials.AuthInfo) *conn {
	c := &conn{Server: s, net: nc, createdAt: time.Now(), calls: make(map[uint32]*call)}
	c.baseCtx = peer.NewContext(context.Background(), &peer.Peer{Addr: nc.RemoteAddr(), LocalAddr: nc.LocalAddr(), AuthInfo: authInfo})
	c.output.init(&c.mu)
	c.allowance = s.takeAllowance()
	c.initMemory()
	c.headers.init(s.opts.MaxHeaders, c.reserveHeaders)
	c.reader = bufio.NewReaderSize(connReader{c}, c.allowance.readBuffer)
	c.resetFramer()
	return c
}

// resetFramer replaces the framer, which keeps a buffer for its largest frame. Only the reader calls it, and never
// within a header block.
func (c *conn) resetFramer() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.framer = http2.NewFramer(&c.out, c.reader)
	c.framer.SetReuseFrames()
	c.framer.SetMaxReadFrameSize(maxFrame)
}

// connReader is where the reader's buffer is filled from.
type connReader struct{ *conn }

// Read is called once all buffered frames are handled, so it flushes their responses before it blocks.
func (s connReader) Read(p []byte) (int, error) {
	s.flush()
	if err := s.throttleReads(); err != nil {
		return 0, err
	}
	n, err := s.net.Read(p)
	s.lastRead.Store(s.age())
	return n, err
}

// throttleReads makes the reader wait while too much waits to be written to this client.
func (c *conn) throttleReads() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.ended && len(c.out) > maxOutput {
		c.unthrottled.Wait()
	}
	if c.ended {
		return net.ErrClosed
	}
	return nil
}

func (c *conn) exchangePrefaces() error {
	c.sendSettings()
	if err := c.net.SetDeadline(time.Now().Add(c.opts.PrefaceTimeout)); err != nil {
		return err
	}

	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(c.reader, preface); err != nil {
		return err
	}
	if string(preface) != http2.ClientPreface {
		return errNotHTTP2
	}

	f, err := c.framer.ReadFrame()
	if err != nil {
		return err
	}
	if s, ok := f.(*http2.SettingsFrame); !ok || s.IsAck() {
		return protocolError(f, "before the client's settings")
	}

	c.startKeepalive()
	return errors.Join(c.handleFrame(f), c.net.SetDeadline(time.Time{}))
}

var errNotHTTP2 = errors.New("the client does not use HTTP/2")

// floodError returns the error for a client that exceeds a limit of the connection.
func floodError(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), http2.ConnectionError(http2.ErrCodeEnhanceYourCalm))
}

// protocolError returns the error for a frame that HTTP/2 does not allow.
func protocolError(f http2.Frame, problem string) error {
	h := f.Header()
	return fmt.Errorf("%v frame on stream %d %s: %w", h.Type, h.StreamID, problem, http2.ConnectionError(http2.ErrCodeProtocol))
}

// notOpened describes a frame on an idle stream (RFC 9113, 5.1).
const notOpened = "before its HEADERS"

// prefaceFailed records why a connection is closed before its first frame.
func (c *conn) prefaceFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case errors.Is(err, errNotHTTP2):
		c.setCloseReason(err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.setCloseReason(fmt.Errorf("the client sent no HTTP/2 settings within %v", c.opts.PrefaceTimeout))
	}
}

// setCloseReason records why the server closes the connection. The first reason counts. c.mu is held.
func (c *conn) setCloseReason(reason error) {
	if c.closeReason == nil {
		c.closeReason = reason
	}
}

// read handles what the client sends, until the connection ends or the reader is replaced.
func (c *conn) read() {
	for {
		f, err := c.framer.ReadFrame()
		if err == nil {
			err = c.handleFrame(f)
		}
		if errors.Is(err, errReaderReplaced) {
			return
		}
		if err != nil && !c.recoverFrom(err) {
			c.end()
			return
		}
	}
}

func (c *conn) sendSettings() {
	c.mu.Lock()
	defer c.mu.Unlock()
	settings := []http2.Setting{
		{ID: http2.SettingInitialWindowSize, Val: uint32(c.receiveWindow)},
		{ID: http2.SettingMaxHeaderListSize, Val: c.opts.MaxHeaders},
	}
	if c.opts.MaxCalls < 1<<32-1 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: c.opts.MaxCalls})
	}
	_ = c.framer.WriteSettings(settings...) // into memory, as all writes of the framer
	_ = c.framer.WriteWindowUpdate(0, connWindow-initialWindow)
}

// recoverFrom handles an error of the client's frames. It returns false if the connection has to
// end.
func (c *conn) recoverFrom(err error) bool {
	if streamErr, ok := errors.AsType[http2.StreamError](err); ok {
		if err = c.reset(streamErr.StreamID, streamErr.Code); err == nil {
			return true
		}
	}

	code := http2.ErrCodeFrameSize
	if connErr, ok := errors.AsType[http2.ConnectionError](err); ok {
		code = http2.ErrCode(connErr)
	} else if !errors.Is(err, http2.ErrFrameTooLarge) {
		return false // the connection is broken
	}

	debugData := ""
	if errors.Is(err, errTooManyPings) {
		debugData = tooManyPings
	}
	if detail := c.framer.ErrorDetail(); detail != nil {
		err = fmt.Errorf("%w: %w", detail, err)
	}

	c.goAway(code, debugData, err)
	c.flush()
	c.linger()
	return false
}

// linger discards input for a moment, so that the client can read the GOAWAY. Closing a socket with unread
// input resets the connection.
func (c *conn) linger() {
	if c.net.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.net, maxLinger)
	}
}

// handleFrame handles a frame, which is valid until the next one is read.
func (c *conn) handleFrame(f http2.Frame) error {
	switch f := f.(type) {
	case *http2.HeadersFrame:
		return c.handleHeaders(f)
	case *http2.DataFrame:
		if int(f.Length) > c.allowance.readBuffer {
			c.resetFramer()
		}
		return c.handleData(f)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.countControlFrame(); err != nil {
		return err
	}

	switch f := f.(type) {
	case *http2.WindowUpdateFrame:
		return c.handleWindowUpdate(f)
	case *http2.PingFrame:
		return c.handlePing(f)
	case *http2.SettingsFrame:
		return c.handleSettings(f)
	case *http2.RSTStreamFrame:
		return c.handleReset(f)
	case *http2.PriorityFrame:
		if f.StreamDep == f.StreamID {
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeProtocol}
		}
	case *http2.PushPromiseFrame, *http2.ContinuationFrame:
		return protocolError(f, "is unexpected")
	}
	return nil // GOAWAY, and unknown types
}

// countControlFrame counts a frame that carries no request; see maxControlFrames. c.mu is held.
func (c *conn) countControlFrame() error {
	if now := c.lastRead.Load(); c.controlFramesAt != c.sent || now-c.controlFramesSince > int64(controlFramePeriod) {
		c.controlFramesAt = c.sent
		c.controlFramesSince = now
		c.controlFrames = 0
	}
	if c.controlFrames++; c.controlFrames > maxControlFrames {
		return floodError("more than %d control frames within %v", maxControlFrames, controlFramePeriod)
	}
	return nil
}

// handleReset ends a call. c.mu is held.
func (c *conn) handleReset(f *http2.RSTStreamFrame) error {
	if f.StreamID > c.lastStreamID {
		return protocolError(f, notOpened)
	}
	if call := c.calls[f.StreamID]; call != nil {
		c.abandon(call)
	}
	return nil
}

// reset ends a stream because of the client's fault. The error is that of countControlFrame.
func (c *conn) reset(id uint32, code http2.ErrCode) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.framer.WriteRSTStream(id, code)
	if call := c.calls[id]; call != nil {
		c.abandon(call)
	}
	return c.countControlFrame()
}

// abandon forgets a call whose client no longer waits. c.mu is held.
func (c *conn) abandon(call *call) {
	c.removeCall(call)
	call.cancel()
}

// removeCall ends a stream. c.mu is held.
func (c *conn) removeCall(call *call) {
	if call.running {
		call.countedAbandoned = true
		c.abandoned++
	} else {
		call.releaseMemory()
	}

	delete(c.calls, call.id)
	if call.stream != nil {
		c.streams--
	}
	call.drop()
	if c.draining && len(c.calls) == 0 {
		c.closeAfterFlush()
	}
}

// handlerReturned notes that the handler of a call has ended. c.mu is held.
func (c *conn) handlerReturned(call *call) {
	call.running = false
	if call.countedAbandoned {
		call.countedAbandoned = false
		c.abandoned--
		call.releaseMemory()
		c.unthrottled.Broadcast()
	}
}

// goAway announces a connection error, and cancels all calls.
func (c *conn) goAway(code http2.ErrCode, debugData string, reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setCloseReason(reason)
	if !c.refuseAll {
		c.refuseAll = true
		c.goAwayStreamID = c.lastStreamID
	}
	c.releaseAcks()
	_ = c.framer.WriteGoAway(c.goAwayStreamID, code, []byte(debugData))
	for _, call := range c.calls {
		c.abandon(call)
	}
}

// drain starts a graceful shutdown (RFC 9113, 6.8). The first GOAWAY has the highest possible stream ID, so calls
// in flight are still accepted. The final one follows the acknowledgement of drainPing, or drainTimeout.
func (c *conn) drain() {
	c.mu.Lock()
	if !c.draining {
		c.draining = true
		_ = c.framer.WriteGoAway(1<<31-1, http2.ErrCodeNo, nil)
		_ = c.framer.WritePing(false, drainPing)
		time.AfterFunc(drainTimeout, func() {
			c.mu.Lock()
			c.finishDrain()
			c.mu.Unlock()
			c.flush()
		})
	}
	c.mu.Unlock()
	go c.flush() // the client may not read
}

// drainPing is the ping whose acknowledgement shows that the client has seen the GOAWAY before it.
var drainPing = [8]byte{'g', 'o', ' ', 'a', 'w', 'a', 'y', '!'}

// finishDrain sends the final GOAWAY of drain, and refuses further streams. c.mu is held.
func (c *conn) finishDrain() {
	if !c.draining || c.refuseAll {
		return
	}
	c.refuseAll = true
	c.goAwayStreamID = c.lastStreamID
	_ = c.framer.WriteGoAway(c.goAwayStreamID, http2.ErrCodeNo, nil)
	if len(c.calls) == 0 {
		c.closeAfterFlush()
	}
}

// closeAfterFlush ends the connection after everything is written. c.mu is held.
func (c *conn) closeAfterFlush() {
	if c.refuseAll {
		c.closing = true
		c.setCloseReason(ErrStopped)
	}
}

// end closes the connection, and cancels its calls.
func (c *conn) end() {
	_ = c.net.Close()
	if reason := c.cancelAll(); reason != nil && c.opts.Closed != nil {
		c.opts.Closed(c.net.RemoteAddr(), reason)
	}
	c.remove(c)
}

// cancelAll cancels the calls. It returns why the server has closed the connection, or nil.
func (c *conn) cancelAll() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.ended = true
	reason := c.closeReason
	for _, t := range []*time.Timer{c.keepaliveTimer, c.expiry, c.checkTimer} {
		if t != nil {
			t.Stop()
		}
	}

	c.unthrottled.Broadcast()
	for _, call := range c.calls {
		c.abandon(call)
	}

	c.trimPools()
	c.headerBuffers.Release()
	c.writeBuffers.Release()
	return reason
}
