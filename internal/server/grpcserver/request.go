package grpcserver

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A request is the meaning of a call's headers. Calls share it, so it never changes.
type request struct {
	fields []hpack.HeaderField
	method *method
	ctx    context.Context // with the peer and the metadata
	// plain describes a request that is not gRPC, on a connection that serves those; otherwise nil.
	plain *pseudo

	subtype    string              // of the content type
	encoding   string              // names the compression of messages; "": there is none
	compressor encoding.Compressor // for both directions; nil without an encoding

	malformed bool // not HTTP/2
	refused   *rejection
}

const grpcType = "application/grpc"

// usual reports whether the headers of the response are those that responseHeaders abbreviates.
func (r *request) usual() bool { return r.subtype == "" && r.compressor == nil }

// streams reports whether a request that is not refused needs a stream.
func (r *request) streams() bool { return r.plain != nil || r.method.stream != nil }

func (r *request) contentType() string {
	if r.subtype == "" {
		return grpcType
	}
	return grpcType + "+" + r.subtype
}

// A rejection is the response to a request that is not a call of a method.
type rejection struct {
	http int // the status of HTTP
	why  *status.Status
}

func refuse(http int, code codes.Code, format string, args ...any) *rejection {
	return &rejection{http, status.Newf(code, format, args...)}
}

// pseudo are the pseudo-header fields of a request (RFC 9113, 8.3.1).
type pseudo struct{ method, scheme, path, authority string }

// parse reads the headers of a call, as "gRPC over HTTP2" defines them. The statuses, their texts
// and their precedence are those of grpc-go.
func (c *conn) parse(fields []hpack.HeaderField) *request {
	r := &request{fields: fields, ctx: c.base}
	var p pseudo
	var badValue *rejection
	md := make(metadata.MD, len(fields))
	for i, f := range fields {
		ok := validField(f)
		if f.IsPseudo() {
			ok = ok && p.set(f) && (i == 0 || fields[i-1].IsPseudo())
		} else if bad := r.note(md, f); bad != nil {
			badValue = bad
		}
		r.malformed = r.malformed || !ok
	}
	if r.malformed || p.method == "" || p.scheme == "" || p.path == "" {
		r.malformed = true
		return r
	}
	kind := strings.Join(md["content-type"], ",")
	hosts := md["host"]
	authorities := min(len(p.authority), 1)
	if p.authority == "" && len(hosts) == 1 {
		p.authority = hosts[0]
	}
	if c.plain != nil && !strings.HasPrefix(kind, grpcType) {
		r.plain = &p
		return r
	}
	delete(md, "host")
	md[":authority"] = []string{p.authority}
	r.ctx = metadata.NewIncomingContext(c.base, md)
	isGRPC := r.noteType(md["content-type"])
	switch {
	case len(hosts) > 1:
		r.refused = refuse(http.StatusBadRequest, codes.Internal,
			"num values of :authority: %v, num values of host: %v, both must only have 1 value as per HTTP/2 spec", authorities, len(hosts))
	case !isGRPC:
		r.refused = refuse(http.StatusUnsupportedMediaType, codes.InvalidArgument, "invalid gRPC request content-type %q", kind)
	case badValue != nil:
		r.refused = badValue
	case p.authority == "":
		r.refused = refuse(http.StatusBadRequest, codes.Internal, "no host or :authority header present")
	case p.method != http.MethodPost:
		r.refused = refuse(http.StatusMethodNotAllowed, codes.Internal, "Received a HEADERS frame with :method %q which should be POST", p.method)
	default:
		r.refused = c.find(r, p.path)
	}
	return r
}

// find sets the method that is called, and the compressor.
func (c *conn) find(r *request, path string) *rejection {
	if r.method = c.methods[path]; r.method != nil {
		if r.compressor = encoding.GetCompressor(r.encoding); r.compressor == nil && r.encoding != "" {
			return refuse(http.StatusOK, codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", r.encoding)
		}
		return nil
	}
	slash := strings.LastIndexByte(path, '/')
	if path[0] != '/' || slash == 0 {
		return refuse(http.StatusOK, codes.Unimplemented, "malformed method name: %q", path)
	}
	service, name := path[1:slash], path[slash+1:]
	for known := range c.methods {
		if strings.HasPrefix(known, path[:slash+1]) {
			return refuse(http.StatusOK, codes.Unimplemented, "unknown method %s for service %s", name, service)
		}
	}
	return refuse(http.StatusOK, codes.Unimplemented, "unknown service %s", service)
}

// noteType reports whether one of the content types is gRPC's. Options.Codec serves every subtype.
func (r *request) noteType(kinds []string) (isGRPC bool) {
	for _, kind := range kinds {
		if rest, ok := strings.CutPrefix(kind, grpcType); ok && (rest == "" || rest[0] == '+' || rest[0] == ';') {
			isGRPC = true
			r.subtype = rest[min(1, len(rest)):]
		}
	}
	return isGRPC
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
		return httpguts.ValidHeaderFieldValue(f.Value)
	}
	if strings.ToLower(f.Name) != f.Name || !httpguts.ValidHeaderFieldName(f.Name) || !httpguts.ValidHeaderFieldValue(f.Value) {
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
func (r *request) note(md metadata.MD, f hpack.HeaderField) *rejection {
	value := f.Value
	switch {
	case f.Name == "grpc-encoding":
		r.encoding = value
		if value == "identity" {
			r.encoding = ""
		}
		return nil
	case f.Name == "te", f.Name == "grpc-message-type", f.Name == "grpc-status", f.Name == "grpc-message":
		return nil
	case strings.HasSuffix(f.Name, "-bin"):
		code := base64.RawStdEncoding
		if len(value)%4 == 0 {
			code = base64.StdEncoding
		}
		b, err := code.DecodeString(value)
		if err != nil {
			return refuse(http.StatusBadRequest, codes.Internal, "malformed binary metadata %q in header %q: %v", value, f.Name, err)
		}
		value = string(b)
	}
	md[f.Name] = append(md[f.Name], value)
	return nil
}

// handleHeaders begins a call.
func (c *conn) handleHeaders(f *http2.HeadersFrame) error {
	id, ended := f.StreamID, f.StreamEnded()
	dependsOnItself := f.HasPriority() && f.Priority.StreamDep == id
	if id%2 == 0 {
		return violation(f, "has an even ID")
	}
	if err := c.headers.read(f, c.framer.ReadFrame); err != nil {
		return err
	}
	call := &call{conn: c, id: id, received: ended, request: c.headers.request(c.parse)}
	var invalid error
	switch {
	case c.headers.tooLarge:
		invalid = http2.StreamError{StreamID: id, Code: http2.ErrCodeFrameSize}
	case dependsOnItself, call.request.malformed:
		invalid = http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	refused := call.request.refused
	switch {
	case !c.headers.timed:
	case call.request.plain != nil:
		call.request = call.request.with(hpack.HeaderField{Name: "grpc-timeout", Value: c.headers.timeout})
	default:
		refused = call.setTimeout(c.headers.timeout, refused)
	}
	if ok, err := c.accept(call, invalid, refused); !ok {
		return err
	}
	if refused != nil {
		call.refuse(refused)
		return nil
	}
	call.begin(ended)
	return nil
}

// with returns a copy of r that has one more field.
func (r *request) with(f hpack.HeaderField) *request {
	more := *r
	more.fields = append(slices.Clip(r.fields), f)
	return &more
}

// badHeaders reports whether a request is refused before it counts as a stream.
func (r *rejection) badHeaders() bool {
	return r != nil && (r.http == http.StatusBadRequest || r.http == http.StatusUnsupportedMediaType)
}

// accept adds a stream, and reports whether it did. invalid is the stream error of its headers.
func (c *conn) accept(call *call, invalid error, refused *rejection) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.id <= c.last {
		return false, c.handleTrailers(call.id, call.received && !slices.ContainsFunc(call.request.fields, hpack.HeaderField.IsPseudo))
	}
	for c.abandoned > maxAbandoned { // for each call, because one read may bring a thousand with their resets
		c.eased.Wait()
	}
	c.last = call.id // also if the stream is ignored: its other frames are on their way (RFC 9113, 6.8)
	switch {
	case c.refuseAll:
		return false, nil // the client knows that it has to make this call elsewhere
	case invalid != nil:
		return false, invalid
	case uint32(len(c.calls)) >= c.opts.MaxCalls && !refused.badHeaders():
		return false, http2.StreamError{StreamID: call.id, Code: http2.ErrCodeRefusedStream}
	}
	call.window = c.firstWindow
	c.calls[call.id] = call
	if refused == nil && !call.reserve(c.headers.bytes) {
		return false, nil
	}
	if !call.deadline.IsZero() {
		c.resetAt(call, call.deadline)
	}
	return true, nil
}

// handleTrailers handles headers on a stream that has some. gRPC's clients send no trailers. Those of
// plain HTTP requests end the body, and are dropped. wellFormed: they look like trailers. c.mu is held.
func (c *conn) handleTrailers(id uint32, wellFormed bool) error {
	call := c.calls[id]
	switch {
	case call == nil && wellFormed && c.plain != nil:
		return c.countControlFrame() // the response was sent before the request was complete
	case call == nil:
		return fmt.Errorf("HEADERS frame on closed stream %d: %w", id, http2.ConnectionError(http2.ErrCodeStreamClosed))
	case call.received:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	case wellFormed && call.request.plain != nil:
		call.received = true
		call.stream.came.notify()
		return nil
	}
	return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
}
