package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Twins are this server and grpc-go's, with the same services and limits, each on a connection in memory.
// They run in a bubble of testing/synctest, so waiting costs nothing and nothing is in flight between steps.

const (
	listMethod   = "/test.Service/List" // one request, several responses
	noReadMethod = "/test.Service/Deaf" // a stream that reads nothing

	testMaxMessage = 40_000
	testMaxHeaders = 4000
	// step is the time after each step. It exceeds ackDelay. Deadlines and handlers end between steps.
	step = 200 * time.Millisecond
)

// An outcome is what a client has seen of a stream.
type outcome struct {
	Header string
	Bytes  int
	Sum    uint32
	End    string // trailers or a reset; "": the stream is open
}

// A view is what a client has seen of a connection.
type view struct {
	Streams  map[uint32]outcome
	Acks     string // of settings and pings
	GoAways  string
	Final    bool // the last GOAWAY of a graceful stop was received
	Failed   bool // a GOAWAY with an error was received
	Closed   bool
	Executed int32 // number of unary handlers that ran
}

// A testServer is a server with its client.
type testServer struct {
	server interface {
		grpc.ServiceRegistrar
		GracefulStop()
		Stop()
	}
	out         chan []byte
	executed    atomic.Int32
	ignorePings atomic.Bool // the client does not acknowledge pings
	work        sync.WaitGroup
	conn        net.Conn

	mu      sync.Mutex
	view    view
	reasons []error // passed to Options.Closed
}

type serverPair struct{ own, reference *testServer }

func newServerPair(maxCalls uint32) serverPair {
	o := options()
	o.MaxMessage = testMaxMessage
	o.MaxCalls = maxCalls
	o.MaxHeaders = testMaxHeaders
	o.Workers = 0
	o.CloseTimeout = time.Second
	o.Pings = keepalive.ServerParameters{Time: 2 * time.Hour, Timeout: 20 * time.Second}
	o.ClientPings = keepalive.EnforcementPolicy{MinTime: 5 * time.Second}

	w := serverPair{new(testServer), new(testServer)}
	o.Closed = func(_ net.Addr, reason error) {
		w.own.mu.Lock()
		defer w.own.mu.Unlock()
		w.own.reasons = append(w.own.reasons, reason)
	}

	own := New(o)
	theirs := grpc.NewServer(grpc.ForceServerCodecV2(o.Codec), grpc.UnaryInterceptor(o.Unary), grpc.MaxRecvMsgSize(o.MaxMessage),
		grpc.MaxConcurrentStreams(o.MaxCalls), grpc.MaxHeaderListSize(o.MaxHeaders), grpc.KeepaliveParams(o.Pings),
		grpc.KeepaliveEnforcementPolicy(o.ClientPings), grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connWindow),
		grpc.WaitForHandlers(true), grpc.ReadBufferSize(1<<10), grpc.WriteBufferSize(1<<10))
	w.own.server, w.reference.server = own, theirs

	w.own.connect(func(c net.Conn) { own.Serve(c, nil) })
	w.reference.connect(func(c net.Conn) {
		l := &singleConnListener{conns: make(chan net.Conn, 1), addr: c.LocalAddr()}
		l.conns <- c
		_ = theirs.Serve(l)
	})
	return w
}

// singleConnListener is a listener with one connection.
type singleConnListener struct {
	conns chan net.Conn
	addr  net.Addr
	once  sync.Once
}

func (l *singleConnListener) Addr() net.Addr { return l.addr }

func (l *singleConnListener) Close() error {
	l.once.Do(func() { close(l.conns) })
	return nil
}

func (l *singleConnListener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (w serverPair) each(f func(*testServer)) {
	f(w.own)
	f(w.reference)
}

// send sends b to both servers, sleeps, and waits until both are idle.
func (w serverPair) send(b []byte, wait time.Duration) {
	if len(b) > 0 {
		w.each(func(t *testServer) { t.out <- b })
	}
	time.Sleep(wait)
	synctest.Wait()
}

func (w serverPair) drain() { w.each(func(t *testServer) { t.work.Go(t.server.GracefulStop) }) }

func (w serverPair) close() {
	w.each(func(t *testServer) {
		_ = t.conn.Close()
		synctest.Wait()
		t.server.Stop()
		close(t.out)
		t.work.Wait()
	})
}

func (t *testServer) snapshot() view {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := t.view
	v.Streams = maps.Clone(v.Streams)
	v.Executed = t.executed.Load()
	return v
}

func (t *testServer) closeReasons() []error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reasons
}

func (t *testServer) connect(serve func(net.Conn)) {
	s := &service{stream: t.handleStream, call: func(ctx context.Context, m *message) (*message, error) {
		t.executed.Add(1)
		return runBehavior(ctx, m)
	}}
	d := s.desc()
	d.Streams = append(d.Streams,
		grpc.StreamDesc{StreamName: "List", ServerStreams: true, Handler: repeat},
		grpc.StreamDesc{StreamName: "Deaf", ServerStreams: true, ClientStreams: true, Handler: func(_ any, ss grpc.ServerStream) error {
			<-ss.Context().Done()
			return ss.Context().Err()
		}})
	t.server.RegisterService(d, s)

	client, server := net.Pipe()
	t.conn = client
	t.out = make(chan []byte, 16)
	t.view.Streams = make(map[uint32]outcome)

	t.work.Go(func() { serve(server) })
	t.work.Go(t.read)
	t.work.Go(func() {
		for b := range t.out {
			_, _ = client.Write(b) // the reader notices a closed connection
		}
	})
}

// runBehavior runs the behavior that the first byte of a message selects.
func runBehavior(ctx context.Context, m *message) (*message, error) {
	switch string(m.Value[:min(1, len(m.Value))]) {
	case "f":
		return nil, status.Error(codes.NotFound, "100 % wörtlich")
	case "b":
		return &message{Value: bytes.Repeat([]byte("big"), 12_000)}, nil
	case "m":
		md, _ := metadata.FromIncomingContext(ctx)
		_, timed := ctx.Deadline()
		return nil, status.Errorf(codes.Aborted, "%q %v", map[string][]string(md), timed)
	case "w":
		<-ctx.Done()
		return nil, ctx.Err()
	case "s":
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(433 * time.Millisecond):
		}
	}

	return m, nil
}

func (*testServer) handleStream(ss grpc.ServerStream) error {
	for {
		m := new(message)
		err := ss.RecvMsg(m)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errors.New("a handler may hide the error")
		}

		if string(m.Value) == "h" {
			_ = ss.SetHeader(metadata.Pairs("h-bin", "\x00")) // fails after the first response
			ss.SetTrailer(metadata.Pairs("t", "1"))
			continue
		}

		if m, err = runBehavior(ss.Context(), m); err == nil {
			err = ss.SendMsg(m)
		}
		if err != nil {
			return err
		}
	}
}

func repeat(_ any, ss grpc.ServerStream) error {
	m := new(message)
	err := ss.RecvMsg(m)
	if err == nil {
		m, err = runBehavior(ss.Context(), m)
	}
	for n := 0; n < 3 && err == nil; n++ {
		err = ss.SendMsg(m)
	}
	return err
}

// read records the frames that the server sends.
func (t *testServer) read() {
	frames := http2.NewFramer(nil, t.conn)
	frames.ReadMetaHeaders = hpack.NewDecoder(tableSize, nil)
	frames.SetReuseFrames()
	for {
		f, err := frames.ReadFrame()
		t.mu.Lock()
		if t.view.Closed = err != nil; err == nil {
			t.recordFrame(f)
		} else if _, bad := errors.AsType[http2.ConnectionError](err); bad || errors.As(err, new(http2.StreamError)) {
			t.view.Streams[0] = outcome{End: "the server sent a malformed frame: " + err.Error()}
		}
		t.mu.Unlock()
		if err != nil {
			_ = t.conn.Close()
			return
		}
	}
}

const deadlineExceeded = "deadline exceeded"

// recordFrame adds a frame to the view, and normalizes differences that clients cannot observe. The caller holds t.mu.
func (t *testServer) recordFrame(f http2.Frame) {
	v := &t.view
	id := f.Header().StreamID
	s := v.Streams[id]
	if s.End != "" {
		return // clients ignore a stream after its end
	}

	switch f := f.(type) {
	case *http2.MetaHeadersFrame:
		var fields []string
		for _, field := range f.Fields {
			if field.Value != "" { // an empty grpc-message is the same as none
				fields = append(fields, field.Name+"="+field.Value)
			}
		}

		slices.Sort(fields)
		switch text := strings.Join(fields, " "); {
		case !f.StreamEnded():
			s.Header += text
		case slices.Contains(fields, "grpc-status=4"):
			s.End = deadlineExceeded
		default:
			s.End = text
		}
	case *http2.DataFrame:
		s.Bytes += len(f.Data())
		s.Sum = crc32.Update(s.Sum, crc32.IEEETable, f.Data())
	case *http2.RSTStreamFrame:
		// At a deadline, grpc-go's reset races with the handler's status. Clients report both alike.
		if s.End = "reset " + f.ErrCode.String(); f.ErrCode == http2.ErrCodeCancel {
			s.End = deadlineExceeded
		}
	case *http2.SettingsFrame:
		if f.IsAck() {
			v.Acks += "s"
		}
	case *http2.PingFrame:
		if f.IsAck() {
			v.Acks = v.Acks[max(0, len(v.Acks)-100):] + string(f.Data[:1])
		} else if !t.ignorePings.Load() {
			t.out <- rawFrame(http2.FramePing, http2.FlagPingAck, 0, f.Data[:]...)
		}
	case *http2.GoAwayFrame:
		v.Failed = v.Failed || f.ErrCode != http2.ErrCodeNo
		v.Final = v.Final || f.LastStreamID < 1<<31-1
		if f.ErrCode == http2.ErrCodeNo {
			v.GoAways += fmt.Sprintf("after %d;", f.LastStreamID)
		} else if string(f.DebugData()) == tooManyPings {
			v.GoAways += tooManyPings
		}
	}

	if s.End == deadlineExceeded && s.Bytes == 0 {
		s.Header = "" // headers are sent with the status, but not with the reset
	}
	if s != (outcome{}) {
		v.Streams[id] = s
	}
}

func rawFrame(kind http2.FrameType, flags http2.Flags, id uint32, payload ...byte) []byte {
	return append(appendFrame(nil, len(payload), kind, flags, id), payload...)
}
