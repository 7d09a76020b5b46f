package grpcserver

import (
	"slices"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// maxCachedHeaders is how many sets of headers a connection remembers. A client has one for each
	// method that it calls.
	maxCachedHeaders = 8
	// maxCachedHeaderSize is the size of the largest one that is remembered.
	maxCachedHeaderSize = 8 << 10
	// fieldOverhead counts for each field (RFC 9113, 6.5.2).
	fieldOverhead = 32
)

// headerReader decodes header blocks. Only the reader uses it.
type headerReader struct {
	decoder *hpack.Decoder
	limit   uint32
	reserve func(bytes int64) error // counts the memory of an incomplete block
	cache   []*request              // by their last use, the latest first

	// The state of the current header block.
	fields     []hpack.HeaderField // all but grpc-timeout, which differs for each call
	timeout    string
	hasTimeout bool // there is a timeout, even if it is empty
	size       uint32
	tooLarge   bool
	bytes      int64 // the memory that its call keeps alive
}

func (h *headerReader) init(limit uint32, reserve func(int64) error) {
	h.limit = limit
	h.reserve = reserve
	h.decoder = hpack.NewDecoder(tableSize, h.add)
	h.decoder.SetMaxStringLength(int(limit))
}

func (h *headerReader) add(f hpack.HeaderField) {
	if h.size += f.Size(); h.size > h.limit {
		h.tooLarge = true
		h.decoder.SetEmitEnabled(false) // what follows still changes the table
		return
	}
	if f.Name == "grpc-timeout" {
		h.timeout = f.Value
		h.hasTimeout = true
		return
	}
	h.fields = append(h.fields, f)
}

// read decodes the block that begins with f. It reads the frames in which the block continues.
func (h *headerReader) read(f *http2.HeadersFrame, readFrame func() (http2.Frame, error)) error {
	h.fields = h.fields[:0]
	h.timeout = ""
	h.hasTimeout = false
	h.size = 0
	h.tooLarge = false
	h.decoder.SetEmitEnabled(true)

	block := f.HeaderBlockFragment()
	ended := f.HeadersEnded()
	for wireBytes := uint64(0); ; {
		// The frames themselves count too: they could be empty, and continue forever.
		if wireBytes += uint64(len(block)) + fieldOverhead; wireBytes > 2*uint64(h.limit) {
			return floodError("a header block exceeds %d bytes", 2*uint64(h.limit))
		}
		if _, err := h.decoder.Write(block); err != nil {
			return http2.ConnectionError(http2.ErrCodeCompression)
		}
		if ended {
			break
		}

		if err := h.reserve(2 * (int64(wireBytes) + int64(h.size))); err != nil { // in buffers that double
			return err
		}
		next, err := readFrame() // the framer returns a CONTINUATION or an error
		if err != nil {
			return err
		}
		continuation, ok := next.(*http2.ContinuationFrame)
		if !ok {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		block = continuation.HeaderBlockFragment()
		ended = continuation.HeadersEnded()
	}

	if h.decoder.Close() != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	return nil
}

// request returns the parsed form of the current fields, from the cache h.known if possible.
func (h *headerReader) request(parse func([]hpack.HeaderField) *request) *request {
	h.bytes = int64(h.size)
	for i, r := range h.cache {
		if slices.Equal(r.fields, h.fields) { // fast: equal strings mostly share their memory
			copy(h.cache[1:i+1], h.cache[:i])
			h.cache[0] = r
			return r
		}
	}

	r := parse(slices.Clone(h.fields))
	h.bytes *= messageCopies
	if h.size > maxCachedHeaderSize {
		h.fields = nil
		return r
	}

	h.cache = slices.Insert(h.cache, 0, r)
	if len(h.cache) > maxCachedHeaders {
		h.cache[maxCachedHeaders] = nil
		h.cache = h.cache[:maxCachedHeaders]
	}
	return r
}
