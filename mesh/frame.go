package mesh

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"time"
)

// A frame on the wire, all numbers big-endian:
//
//	length   uint32  of everything after this field
//	type     uint8
//	id       uint64  joins a response to its request
//	kind     uint32  the kind of request; in a failure, the error code
//	wait     uint32  the caller's timeout in milliseconds, 0 if unspecified
//	payload
//	checksum uint32  CRC-32C of everything before it
const (
	frameFixed    = 1 + 8 + 4 + 4
	frameOverhead = 4 + frameFixed + 4

	// MaxPayload bounds what one frame carries, in bytes.
	MaxPayload = 64 << 20
	// smallFrame and largeFrame are the largest buffers that are reused for small and large frames, in bytes.
	// Without reuse, the large frames of a busy member would be a tenth of all garbage.
	smallFrame = 16 << 10
	largeFrame = 512 << 10
	// readStep is how much memory a frame gets for its announced length, before any of its
	// bytes have arrived.
	readStep = 257 << 10 // a chunk of an install fits with its head
)

type frameType uint8

const (
	frameRequest frameType = 1 + iota
	frameResponse
	frameFailure // a response that is an error: kind is its code, payload its text
	frameOneWay  // a request without a response
	framePing
	framePong
	frameEnd      // nothing follows: another connection has taken over
	frameProgress // data has arrived on the bulk connection of the pair in id
	frameLast     = frameProgress
)

var (
	errBadFrame = errors.New("raftstore: malformed frame")
	// ErrTooLarge: the payload exceeds 64 MiB; nothing was sent.
	ErrTooLarge = errors.New("raftstore: message exceeds 64 MiB")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Frame is a received frame. Its payload belongs to the function that gets the frame.
type Frame struct {
	typ     frameType
	ID      uint64 // that of the request, for Peer.Respond
	Kind    Kind
	wait    time.Duration
	Payload []byte
}

// Answered reports whether the sender expects a response.
func (f Frame) Answered() bool { return f.typ == frameRequest }

// Peek reads a frame that an Interceptor sees; ok is false if it is neither a request nor
// a notice. The payload is in raw's memory.
func Peek(raw []byte) (f Frame, ok bool) {
	f = decodeFrameFields(raw[4:])
	return f, f.typ == frameRequest || f.typ == frameOneWay
}

// outFrame is a frame being written into, then sent once.
type outFrame struct{ b []byte }

var (
	smallFrames = sync.Pool{New: func() any { return &outFrame{b: make([]byte, 0, 1024)} }}
	largeFrames = sync.Pool{New: func() any { return &outFrame{} }}
)

// newOutFrame starts a frame with room for size bytes of payload, which the
// caller appends to b before seal.
func newOutFrame(typ frameType, id uint64, kind Kind, wait time.Duration, size int) *outFrame {
	frameSize := size + frameOverhead
	pool := &smallFrames
	if frameSize > smallFrame {
		pool = &largeFrames
	}
	f := pool.Get().(*outFrame)
	if cap(f.b) < frameSize {
		f.b = make([]byte, 0, frameSize)
	}

	f.b = append(f.b[:0], 0, 0, 0, 0, byte(typ)) // seal fills in the 4-byte length
	f.b = binary.BigEndian.AppendUint64(f.b, id)
	f.b = binary.BigEndian.AppendUint32(f.b, uint32(kind))
	f.b = binary.BigEndian.AppendUint32(f.b, waitMillis(wait))
	return f
}

// waitMillis rounds up, so that a short wait does not become 0, which means unspecified.
func waitMillis(wait time.Duration) uint32 {
	ms := (wait + time.Millisecond - 1) / time.Millisecond
	return uint32(min(max(ms, 0), 1<<31))
}

// seal fills in length and checksum.
func (f *outFrame) seal() error {
	if len(f.b)-4-frameFixed > MaxPayload {
		f.release()
		return ErrTooLarge
	}

	// The length excludes its own 4 bytes and includes the 4 of the checksum, so it equals the current size.
	binary.BigEndian.PutUint32(f.b, uint32(len(f.b)))
	f.b = binary.BigEndian.AppendUint32(f.b, crc32.Checksum(f.b, castagnoli))
	return nil
}

// release returns the buffer to its pool; the frame must not be used afterwards.
func (f *outFrame) release() {
	switch n := cap(f.b); {
	case n <= smallFrame:
		smallFrames.Put(f)
	case n <= largeFrame:
		largeFrames.Put(f)
	}
}

// newFrameReader has room for any frame of up to 64 KiB at once.
func newFrameReader(r io.Reader) *bufio.Reader { return bufio.NewReaderSize(r, 64<<10) }

// readFrame reads one frame. Memory grows with the bytes that arrive, never
// with the length that is announced.
func readFrame(r *bufio.Reader) (Frame, error) {
	prefix, err := r.Peek(4)
	if err != nil {
		if len(prefix) > 0 {
			err = noEOF(err)
		}
		return Frame{}, err
	}

	size := int(binary.BigEndian.Uint32(prefix))
	if size < frameFixed+4 || size > frameFixed+4+MaxPayload {
		return Frame{}, fmt.Errorf("%w: length %d", errBadFrame, size)
	}
	sum := crc32.Checksum(prefix, castagnoli)
	if _, err := r.Discard(4); err != nil {
		return Frame{}, err
	}

	// A frame that exceeds the reader's buffer cannot be parsed in place.
	if size > r.Size() {
		body, err := readGrowing(r, size)
		if err != nil {
			return Frame{}, err
		}
		return parseFrame(body, sum)
	}

	body, err := r.Peek(size)
	if err != nil {
		return Frame{}, noEOF(err)
	}
	f, err := parseFrame(body, sum)
	if err != nil {
		return Frame{}, err
	}
	f.Payload = bytes.Clone(f.Payload) // the buffer is reused for the next frames
	_, err = r.Discard(size)
	return f, err
}

// peekType waits for the next frame, and returns its type without consuming or verifying it.
func peekType(r *bufio.Reader) (frameType, error) {
	head, err := r.Peek(4 + 1)
	if err == nil {
		return frameType(head[4]), nil
	}
	if len(head) > 0 {
		err = noEOF(err)
	}
	return 0, err
}

// parseFrame verifies and decodes the bytes after the length field. lengthCRC is the checksum of that field.
func parseFrame(body []byte, lengthCRC uint32) (Frame, error) {
	end := len(body) - 4
	if crc32.Update(lengthCRC, castagnoli, body[:end]) != binary.BigEndian.Uint32(body[end:]) {
		return Frame{}, fmt.Errorf("%w: checksum differs", errBadFrame)
	}
	f := decodeFrameFields(body)
	if f.typ < frameRequest || f.typ > frameLast {
		return Frame{}, fmt.Errorf("%w: type %d", errBadFrame, f.typ)
	}
	return f, nil
}

// decodeFrameFields reads what follows the length, unchecked.
func decodeFrameFields(body []byte) Frame {
	end := len(body) - 4
	return Frame{
		typ:     frameType(body[0]),
		ID:      binary.BigEndian.Uint64(body[1:]),
		Kind:    Kind(binary.BigEndian.Uint32(body[9:])),
		wait:    time.Duration(binary.BigEndian.Uint32(body[13:])) * time.Millisecond,
		Payload: body[frameFixed:end:end],
	}
}

// readGrowing reads size bytes, at most doubling what it holds at each step.
func readGrowing(r io.Reader, size int) ([]byte, error) {
	filled := 0
	body := make([]byte, min(size, readStep))
	for {
		n, err := io.ReadFull(r, body[filled:])
		filled += n
		if err != nil {
			return nil, noEOF(err)
		}
		if filled == size {
			return body, nil
		}
		grown := make([]byte, min(size, 2*filled))
		copy(grown, body)
		body = grown
	}
}

// noEOF converts io.EOF, because the end of the stream inside a frame is unexpected.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
