package admission

import (
	"context"
	"net"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// minProgress is the smallest read or write, in bytes, that counts as progress. Pings and lease renewals are smaller.
const minProgress = 512

// Credentials returns credentials that watch the connections of a grpc-go server, except in-memory ones.
func (c *Controller) Credentials(inner credentials.TransportCredentials) credentials.TransportCredentials {
	return watchingCredentials{inner, &c.opts}
}

type watchingCredentials struct {
	credentials.TransportCredentials
	opts *Options
}

func (w watchingCredentials) Clone() credentials.TransportCredentials { return w }

func (w watchingCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := w.TransportCredentials.ServerHandshake(raw)
	if err != nil || conn.LocalAddr().Network() == "pipe" {
		return conn, info, err
	}
	client := peer.NewContext(context.Background(), &peer.Peer{Addr: conn.RemoteAddr(), AuthInfo: info})
	return &grpcConn{Conn: conn, opts: w.opts, peer: client, unsent: make(map[*unsentBuffer]bool)}, info, nil
}

// A grpcConn knows the large messages that grpc-go has not sent yet. It closes itself if they make no progress
// while others wait for memory. Once closed, it frees those that grpc-go has dropped.
type grpcConn struct {
	net.Conn
	opts *Options
	peer context.Context // names the client in reports

	mu            sync.Mutex
	unsent        map[*unsentBuffer]bool
	read, written time.Time // last progress
	checking      bool      // a timer will call check
	closed        bool
}

// A grpcAddr is a local address that carries its connection, so that a call can find the connection through its peer.
type grpcAddr struct {
	net.Addr
	conn *grpcConn
}

func (c *grpcConn) LocalAddr() net.Addr { return grpcAddr{c.Conn.LocalAddr(), c} }

func (c *grpcConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.noteProgress(&c.read, n)
	return n, err
}

func (c *grpcConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.noteProgress(&c.written, len(p))
	return n, err
}

func (c *grpcConn) noteProgress(last *time.Time, n int) {
	if n >= minProgress {
		c.mu.Lock()
		defer c.mu.Unlock()
		*last = time.Now()
	}
}

func (c *grpcConn) lastRead() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.read
}

// abort makes grpc-go close the connection.
func (c *grpcConn) abort() { _ = c.SetDeadline(pastDeadline) }

func (c *grpcConn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true // only now can a buffer that is reused no longer reach the client
	return err
}

// track returns a buffer with the same bytes as b, which grpc-go returns to c.
func (c *grpcConn) track(b mem.Buffer) mem.Buffer {
	data := b.ReadOnlyData()
	u := &unsentBuffer{conn: c, buffer: b}
	runtime.AddCleanup(&data, u.Put, nil) // grpc-go also drops a message for a stream that was just reset

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unsent) == 0 {
		c.written = time.Now()
	}
	c.unsent[u] = true
	if !c.checking {
		c.checkLater()
	}
	return mem.NewBuffer(&data, u)
}

// An unsentBuffer is the pool to which grpc-go returns one buffer.
type unsentBuffer struct {
	conn   *grpcConn
	buffer mem.Buffer
}

func (u *unsentBuffer) Put(*[]byte) {
	u.conn.mu.Lock()
	defer u.conn.mu.Unlock()
	u.free()
}

// free releases the buffer, at most once. The caller holds conn.mu.
func (u *unsentBuffer) free() {
	if u.conn.unsent[u] {
		delete(u.conn.unsent, u)
		u.buffer.Free()
		u.buffer = nil
	}
}

func (*unsentBuffer) Get(int) *[]byte { panic("admission: this pool only accepts buffers") }

// checkLater schedules the next check. The caller holds c.mu.
func (c *grpcConn) checkLater() {
	c.checking = true
	time.AfterFunc(c.opts.StallTimeout/checksPerTimeout, c.check)
}

// check frees the buffers of a closed connection, and aborts a stalled one if memory is contended. It reschedules
// itself while there are unsent messages.
func (c *grpcConn) check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		for u := range c.unsent {
			u.free()
		}
	}
	if len(c.unsent) == 0 {
		c.checking = false
		return
	}

	if time.Since(c.written) >= c.opts.StallTimeout && c.opts.Memory.Contended(budget.Responses, budget.Events) {
		c.written = time.Now() // report it once
		c.opts.Refused.Report(c.peer, refusal.Stalled)
		c.abort()
	}
	c.checkLater()
}

// outgoing is a message on its way from a handler to Codec.
type outgoing struct {
	message any
	conn    *grpcConn
}

// Codec wraps the codec of a server that uses Tap.
type Codec struct{ encoding.CodecV2 }

// Marshal implements encoding.CodecV2.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	out, ok := v.(outgoing)
	if !ok {
		return c.CodecV2.Marshal(v)
	}

	buffers, err := c.CodecV2.Marshal(out.message)
	if err != nil {
		return nil, err
	}
	for i, b := range buffers {
		if !mem.IsBelowBufferPoolingThreshold(b.Len()) { // gRPC never returns a smaller one
			buffers[i] = out.conn.track(b)
		}
	}
	return buffers, nil
}
