package listener

import (
	"bytes"
	"context"
	"io"
	"math"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// maxFirstCall bounds how much is read to detect a client's first call, in bytes: its metadata,
// and the data that the client may send before the server asks for more.
const maxFirstCall = MaxHeaderList + 128<<10

// defaultFrameSize is the initial SETTINGS_MAX_FRAME_SIZE (RFC 9113, section 6.5.2).
const defaultFrameSize = 16 << 10

// h2Conn is a connection that speaks only HTTP/2. Most come from gRPC libraries, but some
// from load balancers that request /health. The first call decides which server gets the
// connection, because each is faster at its own kind. A proxy may send the other kind later:
// net/http's server and grpcserver serve both, and grpc-go's server serves only gRPC.
type h2Conn struct {
	net.Conn   // a *tls.Conn, or raw
	raw        *conn
	http       *queue
	dispatched atomic.Bool // the HTTP server has the connection
}

// SetDeadline does nothing once the HTTP server has the connection: gRPC's server resets its
// own deadline after that.
func (c *h2Conn) SetDeadline(t time.Time) error {
	if c.dispatched.Load() {
		return nil
	}
	return c.Conn.SetDeadline(t)
}

// routeByFirstCall returns the connection for gRPC's server, or ErrConnDispatched if the HTTP server got it.
func (m *Mux) routeByFirstCall(c *h2Conn) (net.Conn, error) {
	timeout := m.opts.HandshakeTimeout
	// When the Mux stops, a deadline in the past interrupts the read.
	defer context.AfterFunc(m.ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })()
	_ = c.SetReadDeadline(time.Now().Add(timeout / 10)) // a client without a call by then counts as gRPC

	memory := m.opts.Budget.Hold(budget.Connections, c.raw.client(true).Client)
	defer memory.Release()
	first, isHTTP, err := readFirstCall(&budgetedConn{Conn: c.Conn, memory: &memory}, m.opts.MaxStreams)
	if err == nil && len(first) == 0 { // gRPC's server would only wait again
		err = m.ctx.Err()
	}
	if err != nil {
		return nil, err
	}

	_ = c.SetDeadline(time.Now().Add(timeout)) // for the rest of gRPC's own handshake
	replay := &replayConn{Conn: c.Conn, unread: first}
	if !isHTTP {
		return replay, nil
	}

	c.raw.received = nil
	c.raw.sent = nil
	_ = c.SetDeadline(time.Time{})
	c.dispatched.Store(true)
	_ = c.http.send(context.Background(), replay)
	return nil, credentials.ErrConnDispatched
}

// budgetedConn counts what readFirstCall keeps beyond a first call of the usual size.
type budgetedConn struct {
	net.Conn
	memory *budget.Hold
	read   int
}

func (b *budgetedConn) Read(p []byte) (int, error) {
	const copies = 3 // in a buffer that doubles, and decoded
	if b.read > defaultFrameSize && !b.memory.TryGrow(copies*int64(len(p))) {
		return 0, closeReasons[refusal.Memory]
	}
	n, err := b.Conn.Read(p)
	b.read += n
	return n, err
}

// readFirstCall reads frames up to a client's first call, and returns the bytes to be replayed.
// gRPC libraries make no call before they have the server's settings, so it sends settings. These contain
// the stream limit, because clients start all waiting calls on them. The server that gets the
// connection sends its own afterwards.
// readFirstCall removes the client's acknowledgement of the first settings, since net/http's
// server does not expect it. If the frames are invalid, gRPC's server reports that.
func readFirstCall(c io.ReadWriter, streams uint32) (first []byte, isHTTP bool, err error) {
	var seen bytes.Buffer
	frames := http2.NewFramer(c, io.TeeReader(io.LimitReader(c, maxFirstCall), &seen))
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil) // bytes; the default until both sides agree on another size
	frames.SetMaxReadFrameSize(defaultFrameSize)         // the framer allocates whatever length a frame claims
	frames.MaxHeaderListSize = MaxHeaderList

	var settings []http2.Setting
	if streams != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: streams})
	}
	if err := frames.WriteSettings(settings...); err != nil {
		return nil, false, err
	}

	clientPreface := make([]byte, len(preface))
	if _, err := io.ReadFull(io.TeeReader(c, &seen), clientPreface); err != nil || string(clientPreface) != preface {
		return seen.Bytes(), false, nil
	}

	// A gRPC call returns at once. After a plain HTTP request, keep reading until the acknowledgement has been removed.
	for acked := false; !isHTTP || !acked; {
		frameStart := seen.Len()
		frame, err := frames.ReadFrame()
		if err != nil {
			if isHTTP {
				return nil, false, err
			}
			return seen.Bytes(), false, nil
		}

		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if f.IsAck() && !acked {
				acked = true
				seen.Truncate(frameStart)
			}
		case *http2.MetaHeadersFrame:
			isHTTP = isHTTP || !callsGRPC(f)
			if !isHTTP {
				return seen.Bytes(), false, nil
			}
		case *http2.WindowUpdateFrame, *http2.PriorityFrame:
		default: // a ping needs an acknowledgement
			if !isHTTP {
				return seen.Bytes(), false, nil
			}
		}
	}
	return seen.Bytes(), true, nil
}

func callsGRPC(f *http2.MetaHeadersFrame) bool {
	for _, field := range f.RegularFields() {
		if field.Name == "content-type" {
			return strings.HasPrefix(field.Value, "application/grpc")
		}
	}
	return false
}
