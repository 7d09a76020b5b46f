package grpcserver

import (
	"encoding/binary"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
)

// A client that has used up its window gets a WINDOW_UPDATE, even if the server has nothing else to write.
func TestStream_clientCanKeepSending(t *testing.T) {
	read := make(chan struct{})
	f := start(t, &service{stream: func(ss grpc.ServerStream) error {
		<-read
		return ss.RecvMsg(new(message))
	}}, nil)

	w := dial(t, f)
	if err := w.begin(1, streamMethod); err != nil {
		t.Fatal(err)
	}

	data := make([]byte, maxFrame)
	binary.BigEndian.PutUint32(data[1:], 5<<20) // a message that is longer than the window
	for sent := 0; sent < streamWindow; sent += len(data) {
		if err := w.WriteData(1, false, data); err != nil {
			t.Fatal(err)
		}
		clear(data)
	}

	for !f.hasBuffered(1, streamWindow) {
		time.Sleep(time.Millisecond) // the server has not read all frames yet
	}

	close(read)
	_ = w.SetReadDeadline(time.Now().Add(30 * time.Second))
	for {
		frame, err := w.ReadFrame()
		if err != nil {
			t.Fatal("no WINDOW_UPDATE: ", err)
		}
		if u, ok := frame.(*http2.WindowUpdateFrame); ok && u.StreamID == 1 {
			return
		}
	}
}

// hasBuffered reports whether the server has buffered at least n bytes of a stream.
func (f *fixture) hasBuffered(id uint32, n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.conns {
		c.mu.Lock()
		call := c.calls[id]
		buffered := call != nil && call.unread >= n
		c.mu.Unlock()
		if buffered {
			return true
		}
	}
	return false
}
