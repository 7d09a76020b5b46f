package grpcloop

import (
	"context"
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A request is the meaning of a call's headers. Calls share it, so it never changes.
type request struct {
	fields []hpack.HeaderField
	method *method
	ctx    context.Context // with the peer and the metadata
	// encoding names the compression of messages; "": there is none.
	encoding string

	malformed bool // not HTTP/2
	refused   *refusal
}

// A refusal answers a request that is no call of a method.
type refusal struct {
	http int // the status of HTTP
	why  *status.Status
}

func refuse(http int, code codes.Code, format string, args ...any) *refusal {
	return &refusal{http, status.Newf(code, format, args...)}
}

// pseudo are the pseudo-header fields of a request (RFC 9113, 8.3.1).
type pseudo struct{ method, scheme, path, authority string }

// parse reads the headers of a call, as "gRPC over HTTP2" defines them.
func (c *conn) parse(fields []hpack.HeaderField) *request {
	r := &request{fields: fields}
	var p pseudo
	md := make(metadata.MD, len(fields))
	for i, f := range fields {
		ok := validField(f)
		if f.IsPseudo() {
			ok = p.set(f) && (i == 0 || fields[i-1].IsPseudo())
		}
		if !ok {
			r.malformed = true
			return r
		}
		if !f.IsPseudo() && r.refused == nil {
			r.refused = r.note(md, f)
		}
	}
	if p.method == "" || p.scheme == "" || p.path == "" {
		r.malformed = true
		return r
	}
	if host := md["host"]; p.authority == "" && len(host) == 1 {
		p.authority = host[0]
	}
	delete(md, "host")
	md[":authority"] = []string{p.authority}
	r.ctx = metadata.NewIncomingContext(c.base, md)
	if r.refused == nil {
		r.refused = c.find(r, p, md)
	}
	return r
}

// find sets the method that is called.
func (c *conn) find(r *request, p pseudo, md metadata.MD) *refusal {
	kind := strings.Join(md["content-type"], ",")
	switch {
	case !isGRPC(kind):
		return refuse(http.StatusUnsupportedMediaType, codes.InvalidArgument, "invalid gRPC request content-type %q", kind)
	case p.authority == "":
		return refuse(http.StatusBadRequest, codes.Internal, "the request names no host")
	case p.method != http.MethodPost:
		return refuse(http.StatusMethodNotAllowed, codes.Internal, "the method is %q, and gRPC uses POST", p.method)
	}
	if r.method = c.methods[p.path]; r.method != nil {
		return nil
	}
	service, name, ok := strings.Cut(strings.TrimPrefix(p.path, "/"), "/")
	if !ok {
		return refuse(http.StatusOK, codes.Unimplemented, "malformed method name: %q", p.path)
	}
	for known := range c.methods {
		if strings.HasPrefix(known, "/"+service+"/") {
			return refuse(http.StatusOK, codes.Unimplemented, "unknown method %s for service %s", name, service)
		}
	}
	return refuse(http.StatusOK, codes.Unimplemented, "unknown service %s", service)
}

// isGRPC reports whether a content type is gRPC's, with messages in protobuf.
func isGRPC(kind string) bool {
	rest, ok := strings.CutPrefix(kind, "application/grpc")
	return ok && (rest == "" || strings.HasPrefix(rest, "+proto") || rest[0] == ';')
}

func (p *pseudo) set(f hpack.HeaderField) bool {
	to := map[string]*string{":method": &p.method, ":scheme": &p.scheme, ":path": &p.path, ":authority": &p.authority}[f.Name]
	if to == nil || *to != "" || f.Value == "" {
		return false
	}
	*to = f.Value
	return true
}

// validField reports whether a request may have a field (RFC 9113, 8.2).
func validField(f hpack.HeaderField) bool {
	if f.IsPseudo() {
		return true
	}
	if f.Name == "" || strings.ToLower(f.Name) != f.Name || !httpguts.ValidHeaderFieldName(f.Name) || !httpguts.ValidHeaderFieldValue(f.Value) {
		return false
	}
	switch f.Name {
	case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
		return false
	case "te":
		return f.Value == "trailers"
	}
	return true
}

// note adds a field to the metadata, unless it is gRPC's own.
func (r *request) note(md metadata.MD, f hpack.HeaderField) *refusal {
	value := f.Value
	switch {
	case f.Name == "grpc-encoding":
		if r.encoding = value; value == "identity" {
			r.encoding = ""
		}
		return nil
	case f.Name == "te", f.Name == "grpc-message-type", f.Name == "grpc-status", f.Name == "grpc-message":
		return nil
	case strings.HasSuffix(f.Name, "-bin"):
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "="))
		if err != nil {
			return refuse(http.StatusBadRequest, codes.Internal, "the metadata %q is not in base64: %v", f.Name, err)
		}
		value = string(b)
	}
	md[f.Name] = append(md[f.Name], value)
	return nil
}

// timeoutUnits are the units of grpc-timeout.
var timeoutUnits = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// maxTimeout is long enough for everybody, and does not overflow.
const maxTimeout = 100 * 365 * 24 * time.Hour

// parseTimeout reads up to eight digits and a unit.
func parseTimeout(s string) (time.Duration, *refusal) {
	if n := len(s) - 1; n >= 1 && n <= 8 {
		amount, err := strconv.ParseUint(s[:n], 10, 64)
		unit := timeoutUnits[s[n]]
		if err == nil && unit > 0 {
			if amount > uint64(maxTimeout/unit) {
				return maxTimeout, nil
			}
			return time.Duration(amount) * unit, nil
		}
	}
	return 0, refuse(http.StatusBadRequest, codes.Internal, "malformed grpc-timeout: %q", s)
}

// takeHeaders begins a call.
func (c *conn) takeHeaders(f *http2.HeadersFrame) error {
	id, ended := f.StreamID, f.StreamEnded()
	dependsOnItself := f.HasPriority() && f.Priority.StreamDep == id
	if err := c.headers.read(f, c.framer.ReadFrame); err != nil {
		return err
	}
	if id%2 == 0 {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	call, err := c.accept(id, ended)
	if call == nil || err != nil {
		return err
	}
	switch {
	case dependsOnItself:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	case c.headers.tooLarge:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeFrameSize}
	}
	call.request = c.headers.request(c.parse)
	if call.request.malformed {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	refused := call.request.refused
	if t := c.headers.timeout; t != "" && refused == nil {
		var d time.Duration
		if d, refused = parseTimeout(t); refused == nil {
			call.deadline = time.Now().Add(d)
		}
	}
	if refused != nil {
		call.refuse(refused)
		return nil
	}
	return call.begin(ended)
}

// accept adds a stream. It returns nil if the stream is not taken.
func (c *conn) accept(id uint32, ended bool) (*call, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id <= c.last {
		return nil, c.takeTrailers(id)
	}
	for c.abandoned > maxAbandoned { // for each call, because one read may bring a thousand with their resets
		c.eased.Wait()
	}
	if c.refuseAll {
		return nil, nil // the client knows that it has to make this call elsewhere
	}
	c.last = id
	if uint32(len(c.calls)) >= c.opts.MaxCalls {
		return nil, http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	call := &call{conn: c, id: id, window: c.firstWindow, received: ended}
	c.calls[id] = call
	return call, nil
}

// takeTrailers refuses headers on a stream that has some. gRPC's clients send no trailers. c.mu is held.
func (c *conn) takeTrailers(id uint32) error {
	call := c.calls[id]
	switch {
	case call == nil:
		return http2.ConnectionError(http2.ErrCodeStreamClosed)
	case call.received:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	}
	return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
}
