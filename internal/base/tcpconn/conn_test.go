package tcpconn

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"
)

// pair returns both ends of a connection.
func pair(t *testing.T) (ours, theirs *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if ours, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ours.Close() })
	if theirs, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { theirs.Close() })
	return ours, theirs
}

// The socket buffer fills before the reader starts, so that writes block partway.
func TestConn_carriesEverythingInOrder(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	writer, reader := Wrap(a).(*Conn), Wrap(b)
	sent := make([]byte, 32<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)

	unsent := sent
	// TryWrite returns 0 once the socket buffer is full.
	for n := 1; n > 0; unsent = unsent[n:] {
		var err error
		if n, err = writer.TryWrite(unsent); err != nil {
			t.Fatal(err)
		}
	}
	if len(unsent) == len(sent) || len(unsent) == 0 {
		t.Fatalf("TryWrite left %d bytes of %d", len(unsent), len(sent))
	}

	go func() {
		defer writer.Close()
		for len(unsent) > 0 {
			piece := unsent[:min(len(unsent), rand.IntN(2*maxRawBytes))]
			if n, err := writer.Write(piece); n != len(piece) || err != nil {
				t.Errorf("wrote %d bytes of %d: %v", n, len(piece), err)
				return
			}
			unsent = unsent[len(piece):]
		}
	}()

	var got []byte
	for buf := make([]byte, 2*maxRawBytes); ; {
		n, err := reader.Read(buf[:rand.IntN(len(buf))])
		if got = append(got, buf[:n]...); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes that differ from the %d that were sent", len(got), len(sent))
	}
}

// net/http and the log depend on the text and types of package net's errors.
func TestConn_errorsOfPackageNet(t *testing.T) {
	t.Parallel()
	buf := make([]byte, 1)
	for name, cause := range map[string]func(ours, theirs *net.TCPConn){
		"closed":   func(ours, _ *net.TCPConn) { ours.Close() },
		"deadline": func(ours, _ *net.TCPConn) { _ = ours.SetDeadline(time.Unix(1, 0)) },
		"reset": func(_, theirs *net.TCPConn) {
			_ = theirs.SetLinger(0)
			theirs.Close()
		},
	} {
		failures := func(wrap func(net.Conn) net.Conn) (messages string) {
			ours, theirs := pair(t)
			c := wrap(ours)
			cause(ours, theirs)

			for _, call := range []func([]byte) (int, error){c.Read, c.Write} {
				n, err := call(buf)
				op, ok := errors.AsType[*net.OpError](err)
				if n != 0 || !ok {
					t.Fatalf("%s: %d bytes, %v", name, n, err)
				}
				messages += strings.NewReplacer(ours.LocalAddr().String(), "ours", ours.RemoteAddr().String(), "theirs").Replace(op.Error()) + "; "
			}
			return messages
		}

		if got, want := failures(Wrap), failures(func(c net.Conn) net.Conn { return c }); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestConn_allocatesNothing(t *testing.T) {
	a, b := pair(t)
	writer := Wrap(a)
	reader := Wrap(b)
	buf := make([]byte, 1)
	if n := testing.AllocsPerRun(100, func() {
		_, _ = writer.Write(buf)
		_, _ = reader.Read(buf)
	}); n > 0 {
		t.Errorf("%v allocations for a write and a read", n)
	}
}
