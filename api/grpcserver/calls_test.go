package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Messages round-trip at sizes just below and above the window and frame limits.
func TestCall_sizes(t *testing.T) {
	t.Parallel()
	for _, useAppend := range []bool{false, true} {
		f := start(t, &service{call: echo, stream: echoStream}, func(o *Options) {
			if useAppend {
				o.Append = func(b []byte, m any) ([]byte, bool) {
					if proto.Size(m.(proto.Message)) > cap(b)-len(b) {
						return nil, false
					}
					b, err := proto.MarshalOptions{}.MarshalAppend(b, m.(proto.Message))
					return b, err == nil
				}
			}
		})

		c := f.client(t)
		talk := openStream(t.Context(), t, c)
		for _, size := range []int{0, 1, 1000, 1100, 16379, 16384, 16390, 65535, 70000, 600_000, 5 << 20, 0, 7} {
			b := bytes.Repeat([]byte{byte(size)}, size)
			if got, err := invoke(t.Context(), c, b); err != nil || !bytes.Equal(got, b) {
				t.Fatalf("call with %d bytes: got %d, %v", size, len(got), err)
			}

			got := new(message)
			if err := errors.Join(talk.SendMsg(&message{Value: b}), talk.RecvMsg(got)); err != nil || !bytes.Equal(got.Value, b) {
				t.Fatalf("stream with %d bytes: got %d, %v", size, len(got.Value), err)
			}
		}

		if err := errors.Join(talk.CloseSend(), talk.RecvMsg(new(message))); !errors.Is(err, io.EOF) {
			t.Fatalf("the end of a stream: %v, want EOF", err)
		}
	}
}

// Many concurrent calls share a connection, some with large messages.
func TestCall_manyAtOnce(t *testing.T) {
	f := start(t, &service{call: echo}, nil)
	c := f.client(t)
	var callers sync.WaitGroup
	for i := range 100 {
		callers.Go(func() {
			for n := range 50 {
				b := bytes.Repeat([]byte(fmt.Sprint(i, n)), 1+n*i)
				if got, err := invoke(t.Context(), c, b); err != nil || !bytes.Equal(got, b) {
					t.Errorf("caller %d, call %d: got %d of %d bytes, %v", i, n, len(got), len(b), err)
					return
				}
			}
		})
	}
	callers.Wait()
}

func TestCall_errors(t *testing.T) {
	long := string(bytes.Repeat([]byte("x"), 3000))
	detailed, err := status.New(codes.Aborted, "details").WithDetails(&message{Value: []byte("r")})
	if err != nil {
		t.Fatal(err)
	}

	for _, want := range []error{
		status.Error(codes.NotFound, "plain"), status.Error(codes.Internal, "100 % wörtlich\nline 2"), status.Error(codes.Unknown, long),
		detailed.Err(), context.Canceled, context.DeadlineExceeded, errors.New("no status"),
	} {
		f := start(t, &service{
			call: func(context.Context, *message) (*message, error) { return nil, want },
			stream: func(ss grpc.ServerStream) error {
				_ = ss.SendMsg(&message{Value: []byte("first")})
				return want
			},
		}, nil)

		c := f.client(t)
		_, err := invoke(t.Context(), c, nil)
		talk := openStream(t.Context(), t, c)
		if err := talk.RecvMsg(new(message)); err != nil {
			t.Fatalf("the message before the error: %v", err)
		}

		for _, got := range []error{err, talk.RecvMsg(new(message))} {
			if g, w := status.Convert(got).Proto(), statusOf(want).Proto(); !proto.Equal(g, w) {
				t.Errorf("got %v, want %v", g, w)
			}
		}
	}
}

func TestCall_refused(t *testing.T) {
	f := start(t, &service{call: echo, stream: echoStream}, func(o *Options) { o.MaxMessage = 1000 })
	c := f.client(t)

	for name, test := range map[string]struct {
		code codes.Code
		call func() error
	}{
		"method":     {codes.Unimplemented, func() error { return c.Invoke(t.Context(), "/test.Service/None", new(message), new(message)) }},
		"service":    {codes.Unimplemented, func() error { return c.Invoke(t.Context(), "/none/None", new(message), new(message)) }},
		"size":       {codes.ResourceExhausted, func() error { _, err := invoke(t.Context(), c, make([]byte, 1001)); return err }},
		"size, long": {codes.ResourceExhausted, func() error { _, err := invoke(t.Context(), c, make([]byte, 5<<20)); return err }},
		"size after decompression": {codes.ResourceExhausted, func() error {
			_, err := invoke(t.Context(), c, make([]byte, 100_000), grpc.UseCompressor("gzip"))
			return err
		}},
		"size in a stream": {codes.ResourceExhausted, func() error {
			s := openStream(t.Context(), t, c)
			_ = s.SendMsg(&message{Value: make([]byte, 5<<20)}) // the error may arrive before the send completes
			return s.RecvMsg(new(message))
		}},
	} {
		if err := test.call(); status.Code(err) != test.code {
			t.Errorf("%s: %v, want %v", name, err, test.code)
		}
	}

	if _, err := invoke(t.Context(), c, nil); err != nil {
		t.Errorf("a call after the refused ones: %v", err)
	}
}

func TestCall_metadata(t *testing.T) {
	f := start(t, &service{
		call: func(ctx context.Context, _ *message) (*message, error) {
			md, _ := metadata.FromIncomingContext(ctx)
			if p, ok := peer.FromContext(ctx); !ok || p.Addr == nil {
				return nil, errors.New("no peer")
			}
			return &message{Value: fmt.Appendf(nil, "%q %q %q", md["a"], md["b-bin"], metadata.ValueFromIncomingContext(ctx, "a"))}, nil
		},
		stream: func(ss grpc.ServerStream) error {
			err := errors.Join(ss.SetHeader(metadata.Pairs("h", "1")), ss.SendHeader(metadata.Pairs("h", "2", "h-bin", "\x00")))
			ss.SetTrailer(metadata.Pairs("t", "3"))
			return err
		},
	}, nil)

	c := f.client(t)
	for range 3 { // later calls use cached headers
		ctx := metadata.AppendToOutgoingContext(t.Context(), "a", "1", "a", "2", "b-bin", "\x00\xff")
		if got, err := invoke(ctx, c, nil); string(got) != `["1" "2"] ["\x00\xff"] ["1" "2"]` {
			t.Errorf("the handler got %s, %v", got, err)
		}
	}

	var header, trailer metadata.MD
	talk := openStream(t.Context(), t, c, grpc.Header(&header), grpc.Trailer(&trailer))
	if err := talk.RecvMsg(new(message)); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if fmt.Sprint(header["h"], header["h-bin"], trailer["t"]) != "[1 2] [\x00] [3]" {
		t.Errorf("the client got the headers %v and the trailers %v", header, trailer)
	}
}

// innerKey is the key of a context value that a handler adds.
type innerKey struct{}

// A handler's context, and any context derived from it, is done when the client's deadline passes,
// the client cancels the call, or the connection closes.
func TestCall_contextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, kind := range []string{"deadline", "cancel", "connection"} {
			entered := make(chan error, 1)
			ended := make(chan error, 1)
			wait := func(ctx context.Context) error {
				_, ok := ctx.Deadline()
				if ok != (kind == "deadline") {
					entered <- fmt.Errorf("a deadline: %v", ok)
				}
				derived, cancel := context.WithCancel(context.WithValue(ctx, innerKey{}, 1))
				defer cancel()
				entered <- ctx.Err()
				<-derived.Done()
				ended <- ctx.Err()
				return ctx.Err()
			}
			f := startInMemory(t, &service{
				call:   func(ctx context.Context, _ *message) (*message, error) { return nil, wait(ctx) },
				stream: func(ss grpc.ServerStream) error { return wait(ss.Context()) },
			}, nil)

			for _, stream := range []bool{false, true} {
				c := f.client(t)
				ctx, cancel := context.WithCancel(t.Context())
				if kind == "deadline" {
					ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
				}
				defer cancel()

				if stream {
					openStream(ctx, t, c)
				} else {
					go func() { _, _ = invoke(ctx, c, nil) }()
				}
				if err := <-entered; err != nil {
					t.Fatalf("%s: the context of a new call: %v", kind, err)
				}

				switch kind {
				case "cancel":
					cancel()
				case "connection":
					_ = c.Close()
				}
				if err := <-ended; err == nil {
					t.Errorf("%s: the context has no error", kind)
				}
			}
		}
	})
}

// GracefulStop waits for running calls to finish.
func TestServer_gracefulStop(t *testing.T) {
	entered := make(chan struct{})
	release := make(chan struct{})
	f := start(t, &service{call: func(_ context.Context, m *message) (*message, error) {
		entered <- struct{}{}
		<-release
		return m, nil
	}}, nil)
	c := f.client(t)

	callErr := make(chan error, 1)
	go func() {
		_, err := invoke(t.Context(), c, nil)
		callErr <- err
	}()
	<-entered

	stopped := make(chan struct{})
	go func() {
		f.GracefulStop()
		close(stopped)
	}()
	select {
	case <-stopped:
		t.Error("the server did not wait for a call")
	case <-time.After(50 * time.Millisecond): // still waiting, as expected
	}

	close(release)
	if err := <-callErr; err != nil {
		t.Errorf("the call in flight failed: %v", err)
	}
	<-stopped
}

// The kernel discards unsent data if a packet arrives for a closed socket, and clients send pings
// and window updates while they read. So the server must not close the socket before the client has
// the response.
func TestServer_gracefulStopDeliversTheLastResponse(t *testing.T) {
	const size = 256 << 10 // larger than the client's socket buffer, and smaller than the server's
	entered := make(chan struct{})
	release := make(chan struct{})
	f := start(t, &service{call: func(context.Context, *message) (*message, error) {
		close(entered)
		<-release
		return &message{Value: make([]byte, size)}, nil
	}}, func(o *Options) { o.CloseTimeout = time.Hour })

	w := dial(t, f)
	testkit.Must(t, errors.Join(w.Conn.(*net.TCPConn).SetReadBuffer(32<<10), w.SetReadDeadline(time.Now().Add(time.Minute)),
		w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 2 * size}), w.WriteWindowUpdate(0, 2*size),
		w.begin(1, unaryMethod), w.WriteData(1, true, make([]byte, prefixLen))))
	<-entered

	stopped := make(chan struct{})
	go func() {
		f.GracefulStop()
		close(stopped)
	}()

	// Let the handler respond once the GOAWAY names its stream, and send window updates while reading the response.
	for got := 0; got < size; {
		frame, err := w.ReadFrame()
		if err != nil {
			t.Fatalf("after %d bytes of %d: %v", got, size, err)
		}
		switch frame := frame.(type) {
		case *http2.PingFrame:
			testkit.Must(t, w.WritePing(true, frame.Data))
		case *http2.GoAwayFrame:
			if frame.LastStreamID == 1 {
				close(release)
			}
		case *http2.DataFrame:
			got += len(frame.Data())
			testkit.Must(t, w.WriteWindowUpdate(0, frame.Length))
		}
	}

	testkit.Must(t, w.Close())
	<-stopped
}

func TestServer_gracefulStopEndsBesideAClientThatStays(t *testing.T) {
	f := start(t, &service{}, func(o *Options) { o.CloseTimeout = time.Millisecond })
	w := dial(t, f)
	if _, err := w.ReadFrame(); err != nil { // the server has accepted the connection
		t.Fatal(err)
	}

	go f.GracefulStop()
	for pinged := false; !pinged; {
		frame, err := w.ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		_, pinged = frame.(*http2.PingFrame)
	}

	if err := w.WritePing(true, drainPing); err != nil {
		t.Fatal(err)
	}
	w.awaitClose()
}
