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

// A request holds the parsed headers of a call. A connection caches it for later calls with the same
// headers, so it must not change after parse has returned it.
type request struct {
	fields []hpack.HeaderField
	method *method
	ctx    context.Context // with the peer and the metadata
	// plain describes a request that is not gRPC, on a connection that serves those; otherwise nil.
	plain *pseudoHeaders

	subtype    string              // of the content type
	encoding   string              // names the compression of messages; "": there is none
	compressor encoding.Compressor // for both directions; nil without an encoding

	malformed bool       // the headers violate HTTP/2, so the stream is reset
	refused   *rejection // the headers are valid HTTP/2, but the call fails with this status
}

const grpcType = "application/grpc"

// hasDefaultHeaders reports whether the response has the default content type and no compression.
// responseHeaders has a short encoding for that case.
func (r *request) hasDefaultHeaders() bool { return r.subtype == "" && r.compressor == nil }

// needsStream reports whether a request that is not refused needs a stream.
func (r *request) needsStream() bool { return r.plain != nil || r.method.stream != nil }

func (r *request) contentType() string {
	if r.subtype == "" {
		return grpcType
	}
	return grpcType + "+" + r.subtype
}

// A rejection is the response to a request that is not a call of a method.
type rejection struct {
	httpStatus int
	grpcStatus *status.Status
}

func refuse(httpStatus int, code codes.Code, format string, args ...any) *rejection {
	return &rejection{httpStatus: httpStatus, grpcStatus: status.Newf(code, format, args...)}
}

// pseudoHeaders are the pseudo-header fields of a request (RFC 9113, 8.3.1).
type pseudoHeaders struct{ method, scheme, path, authority string }

// parse reads the headers of a call, as "gRPC over HTTP2" defines them. The statuses, their texts
// and their precedence are those of grpc-go.
func (c *conn) parse(fields []hpack.HeaderField) *request {
	r := &request{fields: fields, ctx: c.baseCtx}
	p, md, badMetadata := r.readFields()
	if r.malformed {
		return r
	}

	// A single Host header can replace :authority.
	hosts := md["host"]
	authorities := 0
	if p.authority != "" {
		authorities = 1
	} else if len(hosts) == 1 {
		p.authority = hosts[0]
	}

	contentType := strings.Join(md["content-type"], ",")
	if c.httpHandler != nil && !strings.HasPrefix(contentType, grpcType) {
		r.plain = &p
		return r
	}

	// As in grpc-go, handlers see the host only as :authority.
	delete(md, "host")
	md[":authority"] = []string{p.authority}
	r.ctx = metadata.NewIncomingContext(c.baseCtx, md)

	isGRPC := r.parseContentType(md["content-type"])
	switch {
	case len(hosts) > 1:
		r.refused = refuse(http.StatusBadRequest, codes.Internal,
			"num values of :authority: %v, num values of host: %v, both must only have 1 value as per HTTP/2 spec", authorities, len(hosts))
	case !isGRPC:
		r.refused = refuse(http.StatusUnsupportedMediaType, codes.InvalidArgument, "invalid gRPC request content-type %q", contentType)
	case badMetadata != nil:
		r.refused = badMetadata
	case p.authority == "":
		r.refused = refuse(http.StatusBadRequest, codes.Internal, "no host or :authority header present")
	case p.method != http.MethodPost:
		r.refused = refuse(http.StatusMethodNotAllowed, codes.Internal, "Received a HEADERS frame with :method %q which should be POST", p.method)
	default:
		r.refused = c.resolveMethod(r, p.path)
	}
	return r
}

// readFields separates the fields into pseudo-headers and metadata, and sets r.encoding and r.malformed.
// badMetadata is the rejection for the last value that cannot be decoded, if there is one.
func (r *request) readFields() (p pseudoHeaders, md metadata.MD, badMetadata *rejection) {
	md = make(metadata.MD, len(r.fields))
	for i, f := range r.fields {
		valid := validField(f)
		if f.IsPseudo() {
			inOrder := i == 0 || r.fields[i-1].IsPseudo() // pseudo-headers must precede all other fields
			valid = valid && p.set(f) && inOrder
		} else if bad := r.addMetadata(md, f); bad != nil {
			badMetadata = bad
		}
		if !valid {
			r.malformed = true
		}
	}

	if p.method == "" || p.scheme == "" || p.path == "" {
		r.malformed = true
	}
	return p, md, badMetadata
}

// resolveMethod sets r.method and r.compressor, or returns a rejection if the server lacks either.
func (c *conn) resolveMethod(r *request, path string) *rejection {
	r.method = c.methods[path]
	if r.method == nil {
		return c.refuseUnknownPath(path)
	}

	r.compressor = encoding.GetCompressor(r.encoding)
	if r.compressor == nil && r.encoding != "" {
		return refuse(http.StatusOK, codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", r.encoding)
	}
	return nil
}

// refuseUnknownPath returns a rejection that says which part of "/service/method" is wrong.
func (c *conn) refuseUnknownPath(path string) *rejection {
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

// parseContentType reports whether one of the content types is gRPC's, and sets r.subtype: "proto" for
// "application/grpc+proto". Options.Codec serves every subtype.
func (r *request) parseContentType(contentTypes []string) (isGRPC bool) {
	for _, contentType := range contentTypes {
		suffix, ok := strings.CutPrefix(contentType, grpcType)
		if !ok {
			continue
		}

		switch {
		case suffix == "":
			isGRPC = true
			r.subtype = ""
		case suffix[0] == '+', suffix[0] == ';':
			isGRPC = true
			r.subtype = suffix[1:]
		}
	}
	return isGRPC
}

// set stores a pseudo-header. It returns false if the field is unknown, repeated or empty.
func (p *pseudoHeaders) set(f hpack.HeaderField) bool {
	var target *string
	switch f.Name {
	case ":method":
		target = &p.method
	case ":scheme":
		target = &p.scheme
	case ":path":
		target = &p.path
	case ":authority":
		target = &p.authority
	default:
		return false
	}

	if *target != "" || f.Value == "" {
		return false
	}
	*target = f.Value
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

	// HTTP/2 forbids the connection-specific headers of HTTP/1.
	switch f.Name {
	case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
		return false
	case "te":
		return f.Value == "trailers"
	}
	return true
}

// addMetadata adds a field to md, unless gRPC reserves its name. It stores grpc-encoding in r.encoding.
func (r *request) addMetadata(md metadata.MD, f hpack.HeaderField) *rejection {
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
		b, err := decodeBinaryMetadata(value)
		if err != nil {
			return refuse(http.StatusBadRequest, codes.Internal, "malformed binary metadata %q in header %q: %v", value, f.Name, err)
		}
		value = string(b)
	}

	md[f.Name] = append(md[f.Name], value)
	return nil
}

// decodeBinaryMetadata decodes base64 with or without padding, because gRPC allows both.
func decodeBinaryMetadata(value string) ([]byte, error) {
	if len(value)%4 == 0 {
		return base64.StdEncoding.DecodeString(value)
	}
	return base64.RawStdEncoding.DecodeString(value)
}

// handleHeaders reads a header block, and starts or refuses the call that it opens.
func (c *conn) handleHeaders(f *http2.HeadersFrame) error {
	// Reading a CONTINUATION frame invalidates f, so copy its values first.
	id := f.StreamID
	ended := f.StreamEnded()
	dependsOnItself := f.HasPriority() && f.Priority.StreamDep == id

	if id%2 == 0 { // clients must use odd IDs (RFC 9113, 5.1.1)
		return protocolError(f, "has an even ID")
	}
	if err := c.headers.read(f, c.framer.ReadFrame); err != nil {
		return err
	}

	call := &call{conn: c, id: id, halfClosed: ended, request: c.headers.request(c.parse)}
	var invalid error
	switch {
	case c.headers.tooLarge:
		invalid = http2.StreamError{StreamID: id, Code: http2.ErrCodeFrameSize}
	case dependsOnItself, call.request.malformed:
		invalid = http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}

	refused := c.applyTimeoutHeader(call)
	if accepted, err := c.accept(call, invalid, refused); !accepted {
		return err
	}

	if refused != nil {
		call.refuse(refused)
		return nil
	}
	call.begin(ended)
	return nil
}

// applyTimeoutHeader applies grpc-timeout, and returns the call's rejection, if it has one. That header
// differs from call to call, so headerReader keeps it out of the cached request.
func (c *conn) applyTimeoutHeader(call *call) *rejection {
	refused := call.request.refused
	if !c.headers.hasTimeout {
		return refused
	}

	if call.request.plain != nil { // an HTTP handler receives it like any other header
		call.request = call.request.withField(hpack.HeaderField{Name: "grpc-timeout", Value: c.headers.timeout})
		return refused
	}
	return call.setTimeout(c.headers.timeout, refused)
}

// withField returns a copy of r that has one more field.
func (r *request) withField(f hpack.HeaderField) *request {
	extended := *r
	extended.fields = append(slices.Clip(r.fields), f)
	return &extended
}

// badHeaders reports whether the rejection is for invalid headers. Such a rejection takes precedence over
// the limit on concurrent streams. r may be nil.
func (r *rejection) badHeaders() bool {
	return r != nil && (r.httpStatus == http.StatusBadRequest || r.httpStatus == http.StatusUnsupportedMediaType)
}

// accept registers the call's stream, and reports whether the caller should then start or refuse the call.
// invalid is the stream error of its headers, if any.
func (c *conn) accept(call *call, invalid error, refused *rejection) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Stream IDs only increase, so headers with an earlier ID can only be trailers.
	if call.id <= c.lastStreamID {
		wellFormed := call.halfClosed && !slices.ContainsFunc(call.request.fields, hpack.HeaderField.IsPseudo)
		return false, c.handleTrailers(call.id, wellFormed)
	}

	// Wait while too many handlers of reset streams are still running. This is checked for each call,
	// because a single read can contain a thousand calls and their resets.
	for c.abandoned > maxAbandoned {
		c.unthrottled.Wait()
	}

	// Record the ID even if the stream is ignored, because its other frames still arrive (RFC 9113, 6.8).
	c.lastStreamID = call.id
	switch {
	case c.refuseAll:
		return false, nil // GOAWAY tells the client to retry on another connection
	case invalid != nil:
		return false, invalid
	case uint32(len(c.calls)) >= c.opts.MaxCalls && !refused.badHeaders():
		return false, http2.StreamError{StreamID: call.id, Code: http2.ErrCodeRefusedStream}
	}

	call.window = c.initialSendWindow
	c.calls[call.id] = call
	if refused == nil && !call.reserve(c.headers.bytes) {
		return false, nil
	}
	if !call.deadline.IsZero() {
		c.resetAt(call, call.deadline)
	}
	return true, nil
}

// handleTrailers handles a second header block on a stream. gRPC clients send no trailers. Those of a
// plain HTTP request end its body, and are dropped. wellFormed says that the block ends the stream and
// has no pseudo-headers. c.mu is held.
func (c *conn) handleTrailers(id uint32, wellFormed bool) error {
	call := c.calls[id]
	switch {
	case call == nil && wellFormed && c.httpHandler != nil:
		return c.countControlFrame() // the response was sent before the request was complete
	case call == nil:
		return fmt.Errorf("HEADERS frame on closed stream %d: %w", id, http2.ConnectionError(http2.ErrCodeStreamClosed))
	case call.halfClosed:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	case wellFormed && call.request.plain != nil:
		call.halfClosed = true
		call.stream.readable.notify()
		return nil
	}
	return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
}
