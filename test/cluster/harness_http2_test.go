package cluster_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"runtime"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// initialWindow is HTTP/2's initial flow-control window in bytes, for a stream and for the connection.
const initialWindow = 65535

// A rawConn is a misbehaving gRPC client connection: its flow-control window lets the server send only headers,
// and it does not read them.
type rawConn struct {
	t            *testing.T
	conn         net.Conn
	fr           *http2.Framer
	nextStreamID uint32
	sendWindow   map[uint32]int // remaining send window by stream; 0 is the connection
}

func dialRaw(t *testing.T, endpoint string) *rawConn {
	t.Helper()
	u, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := testcluster.Dial(t, u.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })

	if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	c := &rawConn{t: t, conn: conn, fr: http2.NewFramer(conn, conn), nextStreamID: 1, sendWindow: map[uint32]int{0: initialWindow}}
	if err := c.fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}); err != nil {
		t.Fatal(err)
	}
	return c
}

// open begins a call and returns its stream.
func (c *rawConn) open(method string) uint32 {
	c.t.Helper()
	id := c.nextStreamID
	c.nextStreamID += 2 // clients use odd stream IDs
	c.sendWindow[id] = initialWindow

	var block bytes.Buffer
	enc := hpack.NewEncoder(&block)
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "localhost"},
		{"content-type", "application/grpc"}, {"te", "trailers"},
	} {
		if err := enc.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}); err != nil {
			c.t.Fatal(err)
		}
	}

	if err := c.fr.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true}); err != nil {
		c.t.Fatal(err)
	}
	return id
}

// send sends messages on a stream, within initialWindow.
func (c *rawConn) send(stream uint32, msgs ...proto.Message) {
	c.t.Helper()
	var data []byte
	for _, m := range msgs {
		body, err := proto.Marshal(m)
		if err != nil {
			c.t.Fatal(err)
		}
		// A gRPC message starts with a compression flag and its length.
		data = binary.BigEndian.AppendUint32(append(data, 0), uint32(len(body)))
		data = append(data, body...)
	}
	for len(data) > 0 {
		n := min(len(data), 16<<10) // HTTP/2's default maximum frame size
		c.data(stream, data[:n])
		data = data[n:]
	}
}

func (c *rawConn) data(stream uint32, data []byte) {
	c.t.Helper()
	if err := c.fr.WriteData(stream, false, data); err != nil {
		c.t.Fatal(err)
	}
	c.sendWindow[0] -= len(data)
	c.sendWindow[stream] -= len(data)
}

// flood sends a message up to n times, as flow control allows, and returns the number sent. It gives up when the
// window stays closed for two seconds.
func (c *rawConn) flood(stream uint32, msg proto.Message, n int) (sent int) {
	c.t.Helper()
	body, err := proto.Marshal(msg)
	if err != nil {
		c.t.Fatal(err)
	}
	data := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(body))), body...)

	updates := make(chan http2.WindowUpdateFrame, 16)
	go func() { // exits when the connection closes
		defer close(updates)
		for {
			f, err := c.fr.ReadFrame()
			switch f := f.(type) {
			case *http2.WindowUpdateFrame:
				updates <- *f
			case *http2.RSTStreamFrame:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	c.t.Cleanup(func() {
		c.conn.Close()
		for range updates {
		}
	})

	for ; sent < n; sent++ {
		for c.sendWindow[0] < len(data) || c.sendWindow[stream] < len(data) {
			select {
			case u, ok := <-updates:
				if !ok {
					c.t.Fatalf("the server ended the stream after %d messages", sent)
				}
				c.sendWindow[u.StreamID] += int(u.Increment)
			case <-time.After(2 * time.Second):
				return sent
			}
		}
		c.data(stream, data)
	}
	return sent
}

// reset closes the connection abruptly, with unread data, as a crashed client would.
func (c *rawConn) reset() {
	c.t.Helper()
	if err := c.conn.(*net.TCPConn).SetLinger(0); err != nil {
		c.t.Fatal(err)
	}
	c.conn.Close()
}

// allStacks returns the stacks of all goroutines.
func allStacks() []byte {
	for stacks := make([]byte, 1<<20); ; stacks = make([]byte, 2*len(stacks)) {
		if n := runtime.Stack(stacks, true); n < len(stacks) {
			return stacks[:n]
		}
	}
}

// busyGoroutines counts all goroutines but the gRPC server's idle workers, which start on demand and stay.
func busyGoroutines() int {
	stacks := allStacks()
	return 1 + bytes.Count(stacks, []byte("\n\ngoroutine ")) - bytes.Count(stacks, []byte("grpcserver.(*Server).nextCall("))
}

// awaitGoroutines waits until there are no more busy goroutines than before.
func awaitGoroutines(t *testing.T, before int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); busyGoroutines() > before; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d goroutines, %d before:\n%s", busyGoroutines(), before, allStacks())
		}
	}
}
