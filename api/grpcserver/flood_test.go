package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// A rawClient is an HTTP/2 client that sends arbitrary frames.
type rawClient struct {
	*http2.Framer
	net.Conn
	t     testing.TB
	block bytes.Buffer
	table *hpack.Encoder
}

func dial(t testing.TB, f *fixture) *rawClient {
	t.Helper()
	c, err := f.connect(t.Context(), f.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })

	w := &rawClient{Framer: http2.NewFramer(c, c), Conn: c, t: t}
	w.table = hpack.NewEncoder(&w.block)
	_, err = io.WriteString(c, http2.ClientPreface)
	if err = errors.Join(err, w.WriteSettings()); err != nil {
		t.Fatal(err)
	}
	return w
}

// headers encodes the headers of a call, with more fields if given.
func (w *rawClient) headers(method string, more ...hpack.HeaderField) []byte {
	w.block.Reset()
	for _, f := range append([]hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"}, {Name: ":path", Value: method}, {Name: ":authority", Value: "a"},
		{Name: "content-type", Value: "application/grpc"},
	}, more...) {
		if err := w.table.WriteField(f); err != nil {
			w.t.Fatal(err)
		}
	}
	return w.block.Bytes()
}

func (w *rawClient) begin(id uint32, method string) error {
	return w.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: w.headers(method), EndHeaders: true})
}

// awaitClose reads until the server closes the connection. It returns the GOAWAY's error code, or
// zero if there was none.
func (w *rawClient) awaitClose() (code http2.ErrCode) {
	w.t.Helper()
	_ = w.SetReadDeadline(time.Now().Add(time.Minute))
	for {
		f, err := w.ReadFrame()
		if away, ok := f.(*http2.GoAwayFrame); ok && err == nil {
			code = away.ErrCode
		}
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errTimeout(err)) {
			w.t.Fatal("the server did not close the connection")
		}
		if err != nil {
			return code
		}
	}
}

// errTimeout returns err if it is a network timeout, and otherwise an unrelated error.
func errTimeout(err error) error {
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return err
	}
	return io.ErrNoProgress
}

// The server closes a connection that floods it with frames that do no useful work.
func TestFlood_endsConnection(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(w *rawClient, n uint32) error{
		"rapid reset": func(w *rawClient, n uint32) error { // CVE-2023-44487
			return errors.Join(w.begin(2*n+3, streamMethod), w.WriteRSTStream(2*n+3, http2.ErrCodeCancel))
		},
		"faults that reset": func(w *rawClient, n uint32) error { // CVE-2025-8671
			return errors.Join(w.begin(2*n+3, unaryMethod), w.WriteRawFrame(http2.FrameWindowUpdate, 0, 2*n+3, make([]byte, 4)))
		},
		"pings":           func(w *rawClient, _ uint32) error { return w.WritePing(false, [8]byte{}) },                      // CVE-2019-9512
		"settings":        func(w *rawClient, _ uint32) error { return w.WriteSettings() },                                  // CVE-2019-9515
		"empty data":      func(w *rawClient, _ uint32) error { return w.WriteData(1, false, nil) },                         // CVE-2019-9518
		"priorities":      func(w *rawClient, _ uint32) error { return w.WritePriority(1, http2.PriorityParam{Weight: 1}) }, // CVE-2019-9513
		"window updates":  func(w *rawClient, _ uint32) error { return w.WriteWindowUpdate(1, 1) },
		"unknown frames":  func(w *rawClient, _ uint32) error { return w.WriteRawFrame(200, 0, 0, nil) },
		"headers, no end": func(w *rawClient, n uint32) error { return w.endlessHeaders(n) }, // CVE-2024-27316
	} {
		t.Run(name, func(t *testing.T) {
			var running atomic.Int32
			var peakHandlers int32
			f := start(t, &service{call: echo, stream: streamUntilDone(&running)}, nil)
			w := dial(t, f)
			if err := w.begin(1, streamMethod); err != nil {
				t.Fatal(err)
			}

			go func() {
				for n := range uint32(1 << 20) {
					if send(w, n) != nil {
						return
					}
				}
			}()

			done := make(chan http2.ErrCode)
			go func() { done <- w.awaitClose() }()
			// Sample the number of running handlers until the connection closes.
			for tick := time.NewTicker(time.Millisecond); ; {
				select {
				case code := <-done:
					tick.Stop()
					if code != http2.ErrCodeEnhanceYourCalm && code != http2.ErrCodeNo { // the kernel may drop the last frame
						t.Errorf("the connection was closed with %v", code)
					}
					if peakHandlers > maxAbandoned+10 {
						t.Errorf("%d handlers ran at once", peakHandlers)
					}
					return
				case <-tick.C:
					peakHandlers = max(peakHandlers, running.Load())
				}
			}
		})
	}
}

// The limit on handlers of reset calls also applies if all frames arrive in one read.
func TestFlood_resetsInOneWrite(t *testing.T) {
	const calls = 3 * maxAbandoned
	began := make(chan struct{}, calls)
	release := make(chan struct{})
	f := start(t, &service{stream: func(grpc.ServerStream) error {
		began <- struct{}{}
		<-release
		return nil
	}}, nil)

	w := dial(t, f)
	var burst bytes.Buffer
	w.Framer = http2.NewFramer(&burst, nil)
	for n := range uint32(calls) {
		_ = errors.Join(w.begin(2*n+1, streamMethod), w.WriteRSTStream(2*n+1, http2.ErrCodeCancel)) // writing to a buffer cannot fail
	}
	if _, err := burst.WriteTo(w.Conn); err != nil {
		t.Fatal(err)
	}

	for range maxAbandoned + 1 {
		await(t, began, "a handler")
	}
	if more := len(began); more > 0 {
		t.Errorf("%d handlers ran at once", maxAbandoned+1+more)
	}

	close(release)
	for range calls - maxAbandoned - 1 {
		await(t, began, "the other handlers, after the first ones have returned")
	}
}

func streamUntilDone(running *atomic.Int32) streamHandler {
	return func(ss grpc.ServerStream) error {
		running.Add(1)
		defer running.Add(-1)
		<-ss.Context().Done()
		return nil
	}
}

func (w *rawClient) endlessHeaders(n uint32) error {
	if n == 0 {
		return w.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: w.headers(unaryMethod)})
	}
	return w.WriteContinuation(3, false, nil)
}

// The server's memory stays bounded if a client grants the maximum window but never reads.
func TestFlood_clientThatNeverReads(t *testing.T) {
	const answer, most = 20 << 10, 100
	var calls atomic.Int64
	f := start(t, &service{call: func(context.Context, *message) (*message, error) {
		calls.Add(1)
		return &message{Value: make([]byte, answer)}, nil
	}}, func(o *Options) { o.MaxCalls = most })

	w := dial(t, f)
	if err := errors.Join(w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: maxWindow}), w.WriteWindowUpdate(0, maxWindow-initialWindow)); err != nil {
		t.Fatal(err)
	}

	sent := make(chan int)
	go func() {
		n := 0
		for ; n < 100_000; n++ {
			id := uint32(2*n + 1)
			_ = w.SetWriteDeadline(time.Now().Add(2 * time.Second)) // the server may stop reading
			if errors.Join(w.begin(id, unaryMethod), w.WriteData(id, true, make([]byte, prefixLen))) != nil {
				break
			}
		}
		sent <- n
	}()
	n := <-sent

	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	if limit := uint64(50 << 20); m.HeapAlloc > limit {
		t.Errorf("after %d requests, of which %d ran, %d MiB are in use", n, calls.Load(), m.HeapAlloc>>20)
	}
}

func TestPings_tooMany(t *testing.T) {
	f := start(t, &service{call: echo, stream: echoStream}, func(o *Options) { o.ClientPings = keepalive.EnforcementPolicy{MinTime: time.Hour} })
	w := dial(t, f)
	for range maxStrikes + 2 {
		if err := w.WritePing(false, [8]byte{}); err != nil {
			t.Fatal(err)
		}
	}
	if code := w.awaitClose(); code != http2.ErrCodeEnhanceYourCalm {
		t.Errorf("the connection was closed with %v", code)
	}
}

// Clients ping while they receive data, to estimate the bandwidth. These pings are never too early.
func TestPings_afterResponses(t *testing.T) {
	g := pingGuard{}
	policy := keepalive.EnforcementPolicy{MinTime: time.Hour}
	now := time.Now()
	for range 100 {
		now = now.Add(time.Second)
		if g.tooEarly(now, true, true, policy) {
			t.Fatal("a ping after a response was counted as too early")
		}
	}

	for n := range maxStrikes + 1 {
		now = now.Add(time.Second)
		if g.tooEarly(now, false, true, policy) != (n == maxStrikes) {
			t.Fatalf("wrong result for ping %d without a preceding response", n)
		}
	}
}

// The server pings a silent client, and drops one that does not answer.
func TestPings_ofServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startInMemory(t, &service{call: echo}, func(o *Options) {
			o.Pings = keepalive.ServerParameters{Time: 10 * time.Millisecond, Timeout: 500 * time.Millisecond}
		})
		w := dial(t, f)

		pings := 0
		for pings < 5 {
			frame, err := w.ReadFrame()
			if err != nil {
				t.Fatalf("after %d pings: %v", pings, err)
			}
			if p, ok := frame.(*http2.PingFrame); ok {
				pings++
				if err := w.WritePing(true, p.Data); err != nil {
					t.Fatal(err)
				}
			}
		}

		w.awaitClose()
	})
}

// A client with a small HPACK table gets headers that it can read.
func TestAnswer_smallHPACKTable(t *testing.T) {
	f := start(t, &service{call: echo}, nil)
	w := dial(t, f)
	w.ReadMetaHeaders = hpack.NewDecoder(tableSize, nil)

	var got []string
	for id := uint32(1); id < 12; id += 2 {
		if id == 7 { // after some entries were sent
			if err := w.WriteSettings(http2.Setting{ID: http2.SettingHeaderTableSize, Val: 0}); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(w.begin(id, unaryMethod), w.WriteData(id, true, make([]byte, prefixLen))); err != nil {
			t.Fatal(err)
		}

		for ended := false; !ended; {
			frame, err := w.ReadFrame()
			if err != nil {
				t.Fatal(err)
			}
			if s, ok := frame.(*http2.SettingsFrame); ok && s.IsAck() && id >= 7 {
				w.ReadMetaHeaders.SetAllowedMaxDynamicTableSize(0)
			}
			if h, ok := frame.(*http2.MetaHeadersFrame); ok {
				for _, field := range h.Fields {
					got = append(got, field.Name+"="+field.Value)
				}
				ended = h.StreamEnded()
			}
		}
	}

	want := slices.Repeat([]string{":status=200", "content-type=application/grpc", "grpc-status=0"}, 6)
	if !slices.Equal(got, want) {
		t.Errorf("got the headers %q", got)
	}
}
