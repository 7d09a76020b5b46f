package outbox

import (
	"math/bits"
	"sync"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// maxPooled is the exponent of the largest buffer that is reused.
const maxPooled = 20

// buffers has a pool of *[]byte for each power of two.
var buffers [maxPooled + 1]sync.Pool

// bufferSize returns the capacity of the buffer for a message. gRPC would not return a very small one.
func bufferSize(size int) int {
	if size > 1<<maxPooled {
		return size
	}
	return 1 << exponent(max(size, minCounted))
}

func exponent(size int) int { return bits.Len(uint(size - 1)) }

// A Message is an encoded message. The server's codec must send the result of Buffers.
type Message struct {
	Data    []byte
	Payload int // bytes that count as the client's usage

	reservation *reservation
}

// NewMessage returns an empty Message with room for size bytes.
func NewMessage(size int) *Message {
	size = bufferSize(size)
	if size <= 1<<maxPooled {
		if b, ok := buffers[exponent(size)].Get().(*[]byte); ok {
			return &Message{Data: (*b)[:0]}
		}
	}
	return &Message{Data: make([]byte, 0, size)}
}

// Append appends the encoding of fields.
func (m *Message) Append(fields proto.Message) (err error) {
	m.Data, err = proto.MarshalOptions{}.MarshalAppend(m.Data, fields)
	return err
}

// Buffers passes Data to gRPC.
func (m *Message) Buffers() mem.BufferSlice {
	data := m.Data
	m.Data = nil
	return mem.BufferSlice{mem.NewBuffer(&data, recycler{reservation: m.reservation})}
}

// A recycler is the pool to which gRPC returns the buffer of one Message.
type recycler struct {
	mem.NopBufferPool
	reservation *reservation // may be nil
}

func (r recycler) Put(b *[]byte) {
	if size := cap(*b); size <= 1<<maxPooled && size == bufferSize(size) {
		buffers[exponent(size)].Put(b)
	}
	if r.reservation != nil {
		r.reservation.release()
	}
}
