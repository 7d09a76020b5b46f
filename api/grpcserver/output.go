package grpcserver

import (
	"encoding/binary"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

const (
	// shortMessage is the size up to which Options.Append encodes messages.
	shortMessage = 1 << 10
	// maxWrites is how many consecutive writes a caller of flush performs before a new goroutine takes over.
	maxWrites = 8
	// maxFill is how much is taken out of waiting messages for one write.
	maxFill = 64 << 10
	// maxCompressed is the size above which a message is sent uncompressed, which gRPC allows for any
	// message. Compressing makes a copy that no budget counts.
	maxCompressed = 2 << 20
)

// output holds the pending writes of a connection. The conn's mu protects it.
type output struct {
	out            buffer      // frames
	acks           buffer      // responses to pings that wait, see acknowledge
	ackTimer       *time.Timer // sends them
	bytesSinceAck  int         // bytes of messages since the last response to a ping
	spare          buffer      // the array of the last write
	inWrite        int         // the size of the array that is being written
	flushScheduled bool        // flushSoon has started a goroutine that has not run yet
	writing        bool        // a goroutine is writing in flush
	closing        bool        // the connection ends after the last write
	unthrottled    sync.Cond   // wakes a throttled reader
	sent           uint64      // counts the HEADERS and DATA frames

	headerEncoder     responseHeaders
	window            int64   // the connection's send window, in bytes
	initialSendWindow int64   // the send window of a new stream
	maxFrameSize      int     // the client's SETTINGS_MAX_FRAME_SIZE
	blocked           []*call // have messages that wait for a window, or for their turn
}

func (o *output) init(mu *sync.Mutex) {
	o.unthrottled.L = mu
	o.window = initialWindow
	o.initialSendWindow = initialWindow
	o.maxFrameSize = maxFrame
}

// buffer is where the framer writes to.
type buffer []byte

func (b *buffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	return len(p), nil
}

// encoded is a message with its prefix: short in one slice, otherwise in buffers of the codec.
type encoded struct {
	short []byte
	long  mem.BufferSlice
}

func (e encoded) free() { e.long.Free() }

func (e encoded) size() int {
	if e.long != nil {
		return e.long.Len()
	}
	return len(e.short)
}

// scratchPool has buffers for short messages.
var scratchPool = sync.Pool{New: func() any {
	b := make([]byte, 0, shortMessage)
	return &b
}}

// encode encodes a response, into scratch if it is short. A non-nil err is returned unchanged.
func (c *call) encode(scratch []byte, message any, err error) (encoded, error) {
	if err != nil {
		return encoded{}, err
	}

	s := c.conn.Server
	compressor := c.request.compressor
	if s.opts.Append != nil && compressor == nil {
		if b, ok := s.opts.Append(append(scratch, make([]byte, prefixLen)...), message); ok {
			binary.BigEndian.PutUint32(b[1:], uint32(len(b)-prefixLen))
			return encoded{short: b}, nil
		}
	}

	long, err := s.opts.Codec.Marshal(message)
	if err != nil {
		return encoded{}, status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}

	head := make([]byte, prefixLen)
	if compressor != nil && long.Len() > 0 && long.Len() <= maxCompressed {
		head[0] = flagCompressed
		if long, err = compress(compressor, long); err != nil {
			return encoded{}, err
		}
	}

	size := long.Len()
	if uint64(size) > 1<<32-1 {
		long.Free()
		return encoded{}, status.Errorf(codes.ResourceExhausted, "grpc: the answer has %d bytes, and a message at most %d", size, 1<<32-1)
	}
	binary.BigEndian.PutUint32(head[1:], uint32(size))
	return encoded{long: append(mem.BufferSlice{mem.SliceBuffer(head)}, long...)}, nil
}

// openResponse sends the headers of a response, once. c.mu is held.
func (c *conn) openResponse(call *call) {
	if call.headersSent {
		return
	}
	call.headersSent = true
	c.sent++

	var scratch [64]byte
	var block []byte
	if r := call.request; r.hasDefaultHeaders() {
		block = c.headerEncoder.open(scratch[:0])
	} else {
		block = appendField(append(c.headerEncoder.begin(scratch[:0]), status200...), "content-type", r.contentType())
		if r.compressor != nil {
			block = appendField(block, "grpc-encoding", r.encoding)
		}
	}
	if call.stream != nil {
		block = metadataFields(block, call.stream.header)
	}

	c.out = appendHeaders(c.out, call.id, block, c.maxFrameSize, false)
}

// send sends a message, as far as the client's windows allow. c.mu is held.
func (c *conn) send(call *call, data encoded) {
	c.openResponse(call)

	// Fast path: a short message with nothing queued before it goes straight to the output.
	n := len(data.short)
	oneFrame := n > 0 && n <= c.maxFrameSize && int64(n) <= min(c.window, call.window)
	if oneFrame && call.pendingBytes == 0 && len(c.out) < min(maxOutput, c.receiveWindow) {
		c.out = append(appendFrame(c.out, n, http2.FrameData, 0, call.id), data.short...)
		c.window -= int64(n)
		call.window -= int64(n)
		c.bytesSinceAck += n
		c.sent++
		c.dataSentAt = c.checks
		return
	}

	if call.pendingBytes == 0 {
		c.blocked = append(c.blocked, call)
		call.sentAt = c.checks
		c.checkSoon()
	}

	call.pendingBytes += data.size()
	if data.long != nil {
		call.pending = append(call.pending, data.long...)
		return
	}
	call.pending = append(call.pending, mem.SliceBuffer(append([]byte(nil), data.short...)))
}

// setStatus ends a call with a status, after all its messages. c.mu is held.
func (c *conn) setStatus(call *call, s *status.Status, httpCode int) {
	if call.hasStatus { // the first status counts
		return
	}
	if call.pendingBytes > 0 {
		call.hasStatus = true
		call.status = s
		return
	}
	c.sendStatus(call, s, httpCode)
}

// sendStatus sends the status of a call, and ends it. A client that is still sending is told to
// stop. c.mu is held.
func (c *conn) sendStatus(call *call, s *status.Status, httpCode int) {
	var scratch [256]byte
	block := scratch[:0]
	if call.request.plain != nil {
		c.finishPlain(call)
		return
	}

	if call.stream != nil && len(call.stream.header) > 0 {
		c.openResponse(call)
	}

	switch {
	case call.headersSent && s.Code() == codes.OK && call.request.hasDefaultHeaders():
		block = c.headerEncoder.success(block)
	case call.headersSent:
		block = statusFields(c.headerEncoder.begin(block), s)
	default:
		block = appendField(httpStatus(c.headerEncoder.begin(block), httpCode), "content-type", call.request.contentType())
		block = statusFields(block, s)
	}
	if call.stream != nil {
		block = metadataFields(block, call.stream.trailer)
	}

	c.out = appendHeaders(c.out, call.id, block, c.maxFrameSize, true)
	c.statusSent(call)
}

// statusSent forgets a call whose last frame is in the output. c.mu is held.
func (c *conn) statusSent(call *call) {
	c.sent++
	if !call.halfClosed {
		_ = c.framer.WriteRSTStream(call.id, http2.ErrCodeNo)
	}
	c.removeCall(call)
}

// fill moves pending messages to the output, as far as flow control allows. It takes one frame from each call in
// turn, so that a long response blocks no other. c.mu is held.
func (c *conn) fill() {
	for progressed := true; progressed && len(c.out) < c.allowance.fill && len(c.blocked) > 0; {
		progressed = false
		waiting := c.blocked
		c.blocked = c.blocked[:0]
		for i, call := range waiting {
			if len(c.out) >= c.allowance.fill { // the others come first next time
				c.blocked = append(waiting[i:], c.blocked...)
				clear(waiting[:i])
				return
			}

			if n := int(min(int64(call.pendingBytes), int64(c.maxFrameSize), int64(c.allowance.fill), c.window, call.window)); n > 0 {
				c.sendPart(call, n)
				progressed = true
			}
			switch {
			case call.pendingBytes > 0:
				c.blocked = append(c.blocked, call)
			case call.hasStatus:
				c.sendStatus(call, call.status, http.StatusOK)
			}
		}
		clear(waiting[len(c.blocked):])
	}
}

// sendPart sends the next n bytes of a call's messages. c.mu is held.
func (c *conn) sendPart(call *call, n int) {
	c.borrowBuffer(n)
	c.out = appendFrame(c.out, n, http2.FrameData, 0, call.id)
	c.sent++
	c.window -= int64(n)
	call.window -= int64(n)
	c.bytesSinceAck += n
	call.pendingBytes -= n
	call.sentAt = c.checks
	c.dataSentAt = c.checks

	for n > 0 {
		first := call.pending[0]
		take := min(n, first.Len()-call.pendingOffset)
		c.out = append(c.out, first.ReadOnlyData()[call.pendingOffset:call.pendingOffset+take]...)
		n -= take
		if call.pendingOffset += take; call.pendingOffset == first.Len() {
			first.Free()
			call.pending[0] = nil
			call.pending = call.pending[1:]
			call.pendingOffset = 0
		}
	}

	if call.pendingBytes == 0 {
		c.lower(&call.unsent, 0)
	}
	if call.stream != nil && call.pendingBytes <= maxUnsent {
		call.stream.writable.notify()
	}
}

// flushSoon flushes on another goroutine, so that consecutive messages share a write. c.mu is held.
func (c *conn) flushSoon() {
	if !c.flushScheduled && !c.writing {
		c.flushScheduled = true
		c.running.Go(c.flush)
	}
}

// flush writes what there is to write, unless another goroutine does that already.
func (c *conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.flushScheduled = false
	if c.writing {
		return
	}
	c.writing = true
	writes := 0
	for c.fill(); len(c.out) > 0 && !c.ended; c.fill() {
		if writes++; writes > maxWrites {
			c.running.Go(c.flush)
			break
		}

		b := c.out
		c.out, c.spare = c.spare[:0], nil
		c.inWrite = cap(b)
		if c.inWrite > idleBuffer {
			c.checkSoon()
		}

		c.mu.Unlock()
		_, err := c.net.Write(b)
		c.mu.Lock()

		c.inWrite = 0
		c.keepBuffer(b)
		if err != nil {
			c.out = nil
			_ = c.net.Close() // the reader ends, and cancels all calls
		}
		if len(c.out) <= maxOutput {
			c.unthrottled.Broadcast()
		}
	}

	c.writing = false
	if c.closing && len(c.out) == 0 {
		// The reader continues until the client closes. If data arrived for a closed socket, the kernel
		// would discard the unsent output.
		c.closing = false
		_ = c.net.SetReadDeadline(time.Now().Add(c.opts.CloseTimeout))
	}
}
