package grpcserver

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// responseHeaders encodes the headers of responses. The client's HPACK table gets two entries of ours
// with the first response, the content type and the status of success, and never another one. So
// the headers of a response are two bytes, and its status is one. A block must be sent as soon as it is
// encoded, because later ones build on it.
type responseHeaders struct {
	entries int  // how many of the two the client has
	literal bool // the client's table is too small for them
	shrink  bool // the next block has to say that the table is empty
}

// The encodings of RFC 7541: fields of the static table and of ours, and literal fields.
const (
	status200    = "\x88"
	newestEntry  = "\xbe"
	secondEntry  = "\xbf"
	emptyTable   = "\x20"
	typeOfGRPC   = "\x5f\x10application/grpc" // with incremental indexing; the name is in the static table
	successEntry = "\x40\x0bgrpc-status\x010" // with incremental indexing
)

// limitTable applies the client's SETTINGS_HEADER_TABLE_SIZE. Few clients lower it, so indexing is simply disabled.
func (a *responseHeaders) limitTable(size uint32) {
	if size < tableSize && !a.literal {
		a.literal = true
		a.shrink = true
	}
}

// begin starts a header block, with a dynamic table size update if one is pending.
func (a *responseHeaders) begin(b []byte) []byte {
	if a.shrink {
		a.shrink = false
		return append(b, emptyTable...)
	}
	return b
}

// open appends the headers that precede the messages of a response.
func (a *responseHeaders) open(b []byte) []byte {
	b = append(a.begin(b), status200...)
	switch {
	case a.literal:
		return appendField(b, "content-type", "application/grpc")
	case a.entries == 0:
		a.entries = 1
		return append(b, typeOfGRPC...)
	case a.entries == 1:
		return append(b, newestEntry...)
	}
	return append(b, secondEntry...)
}

// success appends the status of a call that succeeded. It follows open.
func (a *responseHeaders) success(b []byte) []byte {
	switch {
	case a.literal:
		return appendField(a.begin(b), "grpc-status", "0")
	case a.entries == 1:
		a.entries = 2
		return append(b, successEntry...)
	}
	return append(b, newestEntry...)
}

// statusFields appends any status of a call.
func statusFields(b []byte, s *status.Status) []byte {
	b = appendField(b, "grpc-status", strconv.Itoa(int(s.Code())))
	b = appendField(b, "grpc-message", escape(s.Message()))
	if p := s.Proto(); len(p.GetDetails()) > 0 {
		if details, err := proto.Marshal(p); err == nil {
			b = appendField(b, "grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(details))
		}
	}
	return b
}

func metadataFields(b []byte, md metadata.MD) []byte {
	for name, values := range md {
		name = strings.ToLower(name)
		for _, v := range values {
			if strings.HasSuffix(name, "-bin") {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			b = appendField(b, name, v)
		}
	}
	return b
}

// appendField appends a field without indexing (RFC 7541, 6.2.2).
func appendField(b []byte, name, value string) []byte {
	b = append(b, 0)
	for _, s := range [...]string{name, value} {
		const most = 1<<7 - 1 // the length is an integer with a 7-bit prefix (RFC 7541, 5.1)
		if len(s) < most {
			b = append(b, byte(len(s)))
		} else {
			b = binary.AppendUvarint(append(b, most), uint64(len(s)-most))
		}
		b = append(b, s...)
	}
	return b
}

// escape percent-encodes a status message, as "gRPC over HTTP2" requires.
func escape(s string) string {
	plain := func(c byte) bool { return c >= ' ' && c <= '~' && c != '%' }
	if !slices.ContainsFunc([]byte(s), func(c byte) bool { return !plain(c) }) {
		return s
	}
	var b strings.Builder
	for i := range len(s) {
		if plain(s[i]) {
			b.WriteByte(s[i])
		} else {
			fmt.Fprintf(&b, "%%%02X", s[i])
		}
	}
	return b.String()
}

// appendHeaders appends a header block, split into frames of at most maxPayload bytes.
func appendHeaders(b []byte, id uint32, block []byte, maxPayload int, endStream bool) []byte {
	kind := http2.FrameHeaders
	flags := http2.Flags(0)
	if endStream {
		flags = http2.FlagHeadersEndStream
	}
	for {
		part := block[:min(len(block), maxPayload)]
		if block = block[len(part):]; len(block) == 0 {
			flags |= http2.FlagHeadersEndHeaders
		}
		b = append(appendFrame(b, len(part), kind, flags, id), part...)
		if len(block) == 0 {
			return b
		}
		kind = http2.FrameContinuation
		flags = 0
	}
}

// appendFrame appends the header of a frame.
func appendFrame(b []byte, length int, kind http2.FrameType, flags http2.Flags, id uint32) []byte {
	b = append(b, byte(length>>16), byte(length>>8), byte(length), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(b, id)
}

func httpStatus(b []byte, code int) []byte {
	if code == http.StatusOK {
		return append(b, status200...)
	}
	return appendField(b, ":status", strconv.Itoa(code))
}
