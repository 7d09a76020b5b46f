package listener

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"golang.org/x/net/http2"

	"github.com/conclave-kv/conclave/api/grpcserver"
)

var (
	errCertificateExpired = errors.New("the client certificate has expired")
	// errUnexplained stands for the cases in which grpc-go closes a connection without a GOAWAY frame.
	errUnexplained = errors.New("the client violated HTTP/2 or did not respond to a keepalive ping")
)

// LogClosed logs a client connection that a server closed, at a limited rate. A shutdown closes all
// connections, and needs no warning.
func (m *Mux) LogClosed(client net.Addr, reason error) {
	newEvent := m.closeLog.Line
	if errors.Is(reason, grpcserver.ErrStopped) {
		newEvent = m.opts.Log.Debug
	}
	newEvent().Stringer("remote-addr", client).Err(reason).Msg("closed a client connection")
}

// observedConn is a connection of grpc-go's server, which does not report the connections that it
// closes. The reason is taken from its GOAWAY frame.
type observedConn struct {
	net.Conn
	mux *Mux

	mu     sync.Mutex
	frames frameTracker
	done   bool // the client has closed the connection, or it is logged already
}

func (o *observedConn) Read(p []byte) (int, error) {
	n, err := o.Conn.Read(p)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.done = o.done || o.goAwayError() == nil // a client closes when it gets a GOAWAY
	}
	return n, err
}

func (o *observedConn) Write(p []byte) (int, error) {
	o.mu.Lock()
	o.frames.observe(p)
	o.mu.Unlock()
	return o.Conn.Write(p)
}

func (o *observedConn) Close() error {
	o.mu.Lock()
	done := o.done
	reason := o.goAwayError()
	o.done = true
	o.mu.Unlock()

	switch {
	case done:
	case reason != nil:
		o.mux.LogClosed(o.RemoteAddr(), reason)
	case o.mux.ctx.Err() != nil:
		o.mux.LogClosed(o.RemoteAddr(), grpcserver.ErrStopped)
	default:
		o.mux.LogClosed(o.RemoteAddr(), errUnexplained)
	}
	return o.Conn.Close()
}

// goAwayError returns the error in the last GOAWAY frame, or nil. o.mu is held.
func (o *observedConn) goAwayError() error {
	const debugData = 8 // after the last stream and the code
	payload := o.frames.goAway
	if len(payload) < debugData {
		return nil
	}
	code := http2.ErrCode(binary.BigEndian.Uint32(payload[4:]))
	if code == http2.ErrCodeNo {
		return nil
	}
	// After a full stop, grpc-go prints the offending frame, whose headers may hold a token.
	reason, _, _ := strings.Cut(string(payload[debugData:]), ".")
	return fmt.Errorf("%s: %w", reason, http2.ConnectionError(code))
}
