package mesh

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// tcpConnPair is a connection on loopback; ours is a directConn.
func tcpConnPair(t *testing.T) (ours *directConn, theirs net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	if theirs, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	return newDirectConn(raw).(*directConn), theirs
}

// fill writes without blocking until the socket's buffer is full, and returns all bytes that it wrote.
func fill(t *testing.T, conn io.Writer, d *directConn) []byte {
	t.Helper()
	var written []byte
	d.setNonblocking(true)
	defer d.setNonblocking(false)
	for i := 0; !d.pending(); i++ {
		piece := bytes.Repeat([]byte{byte(i)}, 10000)
		start := time.Now()
		if n, err := conn.Write(piece); err != nil || n != len(piece) {
			t.Fatal(n, err)
		}
		if took := time.Since(start); took > testTimeout {
			t.Fatalf("a non-blocking write took %v", took)
		}
		written = append(written, piece...)
	}
	return written
}

// A non-blocking write never waits. Bytes that the socket did not accept are sent later, in order.
func TestDirectConn_keepsTheRestInOrder(t *testing.T) {
	ours, theirs := tcpConnPair(t)
	written := fill(t, ours, ours)

	after := []byte("after")
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := ours.finish(); err != nil {
			t.Error(err)
		}
		if _, err := ours.Write(after); err != nil {
			t.Error(err)
		}
		ours.Close()
	})

	got, err := io.ReadAll(theirs)
	writer.Wait()
	if err != nil || !bytes.Equal(got, append(written, after...)) {
		t.Errorf("%d of %d bytes arrived, want all of them unchanged (%v)", len(got), len(written)+len(after), err)
	}
	if ours.pending() {
		t.Error("unsent bytes remain")
	}
}

func TestDirectConn_belowTLS(t *testing.T) {
	ca := newTestCA(t)
	ours, theirs := tcpConnPair(t)
	cert := ca.issue(t, 1, time.Hour)
	server := tls.Server(ours, &tls.Config{Certificates: []tls.Certificate{cert}})
	client := tls.Client(theirs, &tls.Config{RootCAs: ca.pool, ServerName: "127.0.0.1"})

	var shake sync.WaitGroup
	shake.Go(func() {
		if err := client.Handshake(); err != nil {
			t.Error(err)
		}
	})
	if err := server.Handshake(); err != nil {
		t.Fatal(err)
	}
	shake.Wait()

	written := fill(t, server, ours)
	var writer sync.WaitGroup
	writer.Go(func() {
		if _, err := server.Write([]byte("after")); err != nil {
			t.Error(err)
		}
		server.Close()
	})

	got, err := io.ReadAll(client)
	writer.Wait()
	if err != nil || !bytes.Equal(got, append(written, "after"...)) {
		t.Errorf("%d of %d bytes arrived, want all of them unchanged (%v)", len(got), len(written)+5, err)
	}
}

func TestDirectConn_errors(t *testing.T) {
	ours, theirs := tcpConnPair(t)
	theirs.(*net.TCPConn).SetLinger(0)
	theirs.Close()
	ours.setNonblocking(true)
	testkit.Until(t, "a write says that the connection is gone", func() bool {
		_, err := ours.Write([]byte("x"))
		return err != nil
	})
}

// Queueing a frame for a peer that reads nothing does not block, and the frames
// arrive in order once it reads them.
func TestSession_directWritesKeepOrder(t *testing.T) {
	ours, theirs := tcpConnPair(t)
	m := New(Config{Self: 1, ElectionTimeout: time.Second, Log: zerolog.Nop(), Times: Times{Ping: time.Hour, Write: 2 * testTimeout}})
	defer m.Close()
	s := newSession(m, ours, ours, nil)
	s.peer = newPeer(m, 2)
	s.inbound = true
	s.br = newFrameReader(s.conn)

	const frames = 3000
	payload := bytes.Repeat([]byte{7}, 4000)
	push := func(id uint64) {
		f := newOutFrame(frameOneWay, id, kindEcho, 0, len(payload))
		f.b = append(f.b, payload...)
		if err := f.seal(); err != nil {
			t.Fatal(err)
		}
		if queued, _ := s.push(Bulk, f); !queued {
			t.Fatalf("no room for frame %d", id)
		}
	}

	push(0) // before the session runs: it must not pass the hello's response
	if _, err := ours.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	m.wg.Go(s.run)

	start := time.Now()
	for id := uint64(1); id < frames; id++ {
		push(id)
		if id < 300 {
			time.Sleep(2 * directWriteIdle) // idle, so that the frame is written directly
		}
	}
	if took := time.Since(start); took > testTimeout {
		t.Errorf("queueing took %v", took)
	}

	theirs.SetReadDeadline(time.Now().Add(testTimeout))
	hello := make([]byte, 5)
	if _, err := io.ReadFull(theirs, hello); err != nil || string(hello) != "hello" {
		t.Fatalf("%q came first (%v)", hello, err)
	}

	r := newFrameReader(theirs)
	for id := uint64(0); id < frames; id++ {
		f, err := readFrame(r)
		if err != nil || f.ID != id || !bytes.Equal(f.Payload, payload) {
			t.Fatalf("frame %d: %d, %v", id, f.ID, err)
		}
	}
}
