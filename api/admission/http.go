package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// httpCost is the fixed cost of an HTTP request without its headers and its Window, in bytes.
// It includes both ends of the gRPC call that the JSON gateway makes. With its connection, and without TLS,
// a JSON watch takes 62 KiB of heap and stacks.
var httpCost = [numClasses]int64{
	Short:     64 << 10,
	Probe:     64 << 10,
	LongLived: 42 << 10,
	Renewal:   42 << 10,
	Scrape:    2 << 20, // all metrics, and a compressor
}

const (
	// headerCopies is how often headers are in memory: in the request, and as metadata at both ends of a call.
	headerCopies = 4
	// maxRefusing bounds the refusals with a body that are being written. A client can delay a body, but not a header.
	maxRefusing = 256
)

// pastDeadline is a deadline that has passed.
var pastDeadline = time.Unix(1, 0)

type connKey struct{}

// ConfigureHTTP prepares a server for Controller.Handler. Call it after s.HTTP2 and s.ConnContext are set.
func ConfigureHTTP(s *http.Server) {
	s.HTTP2.MaxReceiveBufferPerStream = Window
	// Each stream pays for its own window. Requests that wait must not use up that of the connection.
	s.HTTP2.MaxReceiveBufferPerConnection = math.MaxInt32 / 2
	s.HTTP2.MaxReadFrameSize = 16 << 10 // a connection keeps a buffer for its largest frame
	next := s.ConnContext
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(next(ctx, c), connKey{}, c)
	}
}

// Handler admits each request before next serves it, and ends a response that stalls while others wait.
// A handler that reads a large body must reserve it; see CallOf.
func (c *Controller) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		call := c.newCall(clientContext(r), r.URL.Path)
		if err := c.admit(ctx, call, requestCost(r, call.class)); err != nil {
			if IsGRPC(r) {
				err = call.grpcRefusal(err)
			}
			c.writeRefusal(w, r, status.Convert(err))
			return
		}
		defer call.finish()

		control := http.NewResponseController(w)
		call.abortRead = func() { _ = control.SetReadDeadline(pastDeadline) }
		out := &responseWriter{ResponseWriter: w, control: control, call: call}
		out.conn, _ = ctx.Value(connKey{}).(net.Conn)

		next.ServeHTTP(out, r.WithContext(context.WithValue(ctx, callKey{}, call)))
		if r.ProtoMajor == 2 && out.unflushed { // otherwise net/http would wait for the client, with nothing counted
			out.Flush()
		}
	})
}

// clientContext returns a context with the peer and the token of a request, as a gRPC call has them.
func clientContext(r *http.Request) context.Context {
	ctx := peer.NewContext(r.Context(), PeerOf(r))
	if token := cmp.Or(r.Header.Get("Token"), r.Header.Get("Authorization")); token != "" {
		return metadata.NewIncomingContext(ctx, metadata.Pairs("authorization", token))
	}
	return ctx
}

// requestCost returns the fixed cost of a request.
func requestCost(r *http.Request, class Class) int64 {
	cost := httpCost[class] + headerCopies*(headerBytes(r.Header)+int64(len(r.RequestURI)))
	switch {
	case r.ProtoMajor < 2: // the body stays in the socket
		return cost
	case r.ContentLength < 0:
		return cost + Window
	}
	return cost + min(r.ContentLength, Window)
}

// writeRefusal responds in the form of gRPC's errors, or of the JSON gateway's.
func (c *Controller) writeRefusal(w http.ResponseWriter, r *http.Request, s *status.Status) {
	control := http.NewResponseController(w)
	header := w.Header()
	deadline := time.Now().Add(c.opts.StallTimeout)
	_ = control.SetReadDeadline(deadline)
	_ = control.SetWriteDeadline(deadline)

	if IsGRPC(r) {
		header.Set("Content-Type", "application/grpc")
		header.Set("Grpc-Status", strconv.Itoa(int(s.Code())))
		header.Set("Grpc-Message", s.Message())
		return
	}

	if r.ProtoMajor < 2 {
		header.Set("Connection", "close") // its body is not read
	}
	header.Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusTooManyRequests)

	defer c.refusing.Add(-1)
	if c.refusing.Add(1) <= maxRefusing {
		_ = json.NewEncoder(w).Encode(map[string]any{"code": int(s.Code()), "message": s.Message()})
		_ = control.Flush()
	}
}

// IsGRPC reports whether a request is a gRPC call.
func IsGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// PeerOf describes the client of a request as gRPC would.
func PeerOf(r *http.Request) *peer.Peer {
	p := &peer.Peer{Addr: HTTPAddr(r.RemoteAddr)}
	if r.TLS != nil {
		p.AuthInfo = credentials.TLSInfo{
			State:          *r.TLS,
			CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
		}
	}
	return p
}

// HTTPAddr is the address of a client, in net/http's format.
type HTTPAddr string

// Network implements net.Addr.
func (HTTPAddr) Network() string { return "tcp" }

// String returns the address.
func (a HTTPAddr) String() string { return string(a) }
