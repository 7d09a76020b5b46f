package grpcserver

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	testLimit   = 32 << 20
	testShare   = testLimit / 2 / 2 * 3 / 4 // one client's share of one kind of memory
	testTimeout = 7 * time.Second
)

var errExhausted = status.Error(codes.Unknown, "too many requests")

// budgetFixture is a server with little memory, in fake time.
type budgetFixture struct {
	*fixture
	t       *testing.T
	budget  *budget.Budget
	refused atomic.Int64
	stalled atomic.Int64
}

// withBudget runs a test, and checks that the server then releases all memory.
func withBudget(t *testing.T, s *service, change func(*MemoryOptions), test func(*testing.T, *budgetFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &budgetFixture{t: t, budget: budget.New(testLimit)}
		f.fixture = startInMemory(t, s, func(o *Options) {
			o.MaxCalls = 1<<32 - 1
			o.MaxMessage = 1 << 20
			o.MaxHeaders = 1 << 20
			o.Memory = MemoryOptions{
				Budget: f.budget, Client: userOf, Timeout: testTimeout,
				Exhausted: status.Convert(errExhausted), Refused: f.report,
			}
			if change != nil {
				change(&o.Memory)
			}
		})

		test(t, f)
		f.Stop()
		if held := f.budget.Usage().Held; held != [budget.Kinds]int64{} {
			t.Errorf("still held after Stop: %v", held)
		}
	})
}

func userOf(ctx context.Context) budget.Client {
	return budget.Client{Name: strings.Join(metadata.ValueFromIncomingContext(ctx, "user"), "")}
}

func (f *budgetFixture) report(_ context.Context, r refusal.Resource) {
	if r == refusal.Stalled {
		f.stalled.Add(1)
	} else {
		f.refused.Add(1)
	}
}

func (f *budgetFixture) held(kind budget.Kind) int64 { return f.budget.Usage().Held[kind] }

// contend simulates another client that is refused memory for the duration d.
func (f *budgetFixture) contend(kind budget.Kind, d time.Duration) {
	hold := f.budget.Hold(kind, budget.Client{Name: "another"})
	for range d / time.Second {
		hold.TryGrow(1 << 40)
		time.Sleep(time.Second)
	}
}

// burst starts n calls. The returned function waits for them, and reports how many were refused.
func (f *budgetFixture) burst(c *grpc.ClientConn, n, size int, opts ...grpc.CallOption) func() int64 {
	var calls sync.WaitGroup
	var refused atomic.Int64
	value := make([]byte, size)
	for range n {
		calls.Go(func() {
			if _, err := invoke(f.t.Context(), c, value, opts...); errors.Is(err, errExhausted) {
				refused.Add(1)
			} else if err != nil {
				f.t.Error(err)
			}
		})
	}
	synctest.Wait()
	return func() int64 {
		calls.Wait()
		return refused.Load()
	}
}

// slowCalls has a unary handler that takes some time, unless the client names a user.
func slowCalls(d time.Duration, started *atomic.Int64) *service {
	return &service{stream: echoStream, call: func(ctx context.Context, _ *message) (*message, error) {
		if userOf(ctx).Name == "" {
			started.Add(1)
			time.Sleep(d)
		}
		return &message{}, nil
	}}
}

func roundTrip(s grpc.ClientStream, size int) error {
	_ = s.SendMsg(&message{Value: make([]byte, size)}) // RecvMsg returns the status
	return s.RecvMsg(new(message))
}

// The whole burst takes longer than the timeout, but no call is refused because the queue keeps moving.
func TestMemory_burstIsDelayed(t *testing.T) {
	for name, c := range map[string]struct {
		calls, size int
		opts        []grpc.CallOption
	}{
		"long":       {calls: 30, size: 300_000},
		"short":      {calls: 1500, size: 10},
		"compressed": {calls: 20, size: 300_000, opts: []grpc.CallOption{grpc.UseCompressor("gzip")}},
	} {
		var started atomic.Int64
		withBudget(t, slowCalls(3*time.Second, &started), nil, func(t *testing.T, f *budgetFixture) {
			refused := f.burst(f.client(t), c.calls, c.size, c.opts...)
			if n := started.Load(); n < 2 || (n-2)*int64(handlerBytes+messageCopies*c.size) > testShare {
				t.Errorf("%s: %d handlers run at once", name, n)
			}
			if n := refused(); n > 0 {
				t.Errorf("%s: %d calls were refused", name, n)
			}

			time.Sleep(time.Second)
			if held := f.budget.Usage().Held; held != [budget.Kinds]int64{} {
				t.Errorf("%s: an idle connection holds %v", name, held)
			}
		})
	}
}

func TestMemory_floodIsRefusedWhileOthersPass(t *testing.T) {
	const calls, size = 150, 100_000
	var started atomic.Int64
	withBudget(t, slowCalls(time.Minute, &started), nil, func(t *testing.T, f *budgetFixture) {
		c := f.client(t)
		began := time.Now()
		refused := f.burst(c, calls, size)
		if f.refused.Load() == 0 || f.held(budget.Queued) > testShare {
			t.Errorf("%d calls were refused at once, and %d bytes wait", f.refused.Load(), f.held(budget.Queued))
		}

		_, smallErr := invoke(metadata.AppendToOutgoingContext(t.Context(), "user", "a"), c, nil)
		_, largeErr := invoke(metadata.AppendToOutgoingContext(t.Context(), "user", "b"), f.client(t), make([]byte, size/4))
		if err := errors.Join(smallErr, largeErr, roundTrip(openStream(t.Context(), t, c), 10)); err != nil || time.Since(began) > 0 {
			t.Errorf("other calls during the flood: %v after %v", err, time.Since(began))
		}

		running := started.Load()
		if n := refused(); n+started.Load() != calls || n != f.refused.Load() || started.Load() > 2*running {
			t.Errorf("%d calls were refused, %d were reported, and %d ran", n, f.refused.Load(), started.Load())
		}
	})
}

// exhaust takes all memory of some kinds, and returns a function that releases it.
func (f *budgetFixture) exhaust(kinds ...budget.Kind) func() {
	holds := make([]budget.Hold, len(kinds))
	for i, kind := range kinds {
		holds[i] = f.budget.Hold(kind, budget.Client{})
		holds[i].Force(testLimit)
	}
	return func() {
		for i := range holds {
			holds[i].Release()
		}
	}
}

func TestMemory_oneSmallCallOfEachMethodIsExempt(t *testing.T) {
	withBudget(t, slowCalls(time.Minute, new(atomic.Int64)), nil, func(t *testing.T, f *budgetFixture) {
		defer f.exhaust(budget.Queued, budget.Requests, budget.Streams)()
		c := f.client(t)
		refused := f.burst(c, 3, 5000)

		first := openStream(t.Context(), t, c)
		if err := roundTrip(first, 10); err != nil {
			t.Errorf("the first stream: %v", err)
		}
		if err := roundTrip(openStream(t.Context(), t, c), 10); status.Code(err) != codes.Unavailable {
			t.Errorf("the second stream: %v", err)
		}
		if err := roundTrip(first, 300_000); status.Code(err) != codes.Unavailable {
			t.Errorf("a long message: %v", err)
		}

		if n := refused(); n != 2 {
			t.Errorf("%d of 3 calls were refused", n)
		}
	})
}

func TestMemory_longMessagesOnAStream(t *testing.T) {
	withBudget(t, &service{stream: echoStream}, nil, func(t *testing.T, f *budgetFixture) {
		time.AfterFunc(time.Second, f.exhaust(budget.Requests))
		s := openStream(t.Context(), t, f.client(t))
		began := time.Now()
		for size := 1_000_000; size > 0; size = size * 2 / 3 {
			if err := roundTrip(s, size); err != nil {
				t.Fatalf("%d bytes: %v", size, err)
			}
		}
		if took := time.Since(began); took != time.Second || f.held(budget.Requests) > 0 {
			t.Errorf("%d bytes are held after %v", f.held(budget.Requests), took)
		}
	})
}

func TestMemory_canceledCallsLeaveTheQueue(t *testing.T) {
	withBudget(t, &service{call: echo}, nil, func(t *testing.T, f *budgetFixture) {
		defer f.exhaust(budget.Requests)()
		ctx, cancel := context.WithCancel(t.Context())
		c := f.client(t)
		for range 5 {
			go func() { _, _ = invoke(ctx, c, make([]byte, 100_000)) }()
		}
		synctest.Wait()

		before := f.held(budget.Queued)
		cancel()
		time.Sleep(time.Second)
		if after := f.held(budget.Queued); before == 0 || after > 0 || f.refused.Load() > 0 {
			t.Errorf("%d bytes before, %d after, and %d refusals", before, after, f.refused.Load())
		}
	})
}

func TestMemory_blockingCallsCountAsStreams(t *testing.T) {
	blocking := func(o *MemoryOptions) { o.Blocking = func(string) bool { return true } }
	withBudget(t, slowCalls(time.Minute, new(atomic.Int64)), blocking, func(t *testing.T, f *budgetFixture) {
		refused := f.burst(f.client(t), 1000, 10)
		held := f.budget.Usage().Held
		if n := refused(); n == 0 || held[budget.Requests] > 0 || held[budget.Streams] < testShare/2 {
			t.Errorf("%d calls were refused, with %v", n, held)
		}
	})
}

func TestMemory_longHeaders(t *testing.T) {
	withBudget(t, &service{stream: echoStream}, nil, func(t *testing.T, f *budgetFixture) {
		const size = 500_000
		ctx := metadata.AppendToOutgoingContext(t.Context(), "long", strings.Repeat("x", size))
		err := roundTrip(openStream(ctx, t, f.client(t)), 1)
		if err != nil || f.held(budget.Streams) < size || f.held(budget.Connections) < size {
			t.Errorf("%v with %v", err, f.budget.Usage().Held)
		}

		defer f.exhaust(budget.Connections)()
		if _, err := invoke(ctx, f.client(t), nil); err == nil || f.refused.Load() == 0 {
			t.Errorf("without memory: %v", err)
		}
	})
}

func TestStall_halfSentRequest(t *testing.T) {
	for _, method := range []string{unaryMethod, streamMethod} {
		withBudget(t, &service{call: echo, stream: echoStream}, nil, func(t *testing.T, f *budgetFixture) {
			w := dial(t, f.fixture)
			// Send only the gRPC prefix of a message of 500,000 bytes.
			err := errors.Join(w.begin(1, method), w.WriteData(1, false, binary.BigEndian.AppendUint32([]byte{0}, 500_000)))
			time.Sleep(time.Minute) // nobody needs its memory

			for range 5 {
				err = errors.Join(err, w.WriteData(1, false, []byte{0}))
				synctest.Wait()
				f.contend(budget.Requests, budget.StallTimeout-time.Second)
			}
			if err != nil || f.held(budget.Requests) == 0 {
				t.Fatalf("%s: a slow request has lost its memory: %v", method, err)
			}

			f.contend(budget.Requests, 2*time.Second)
			if f.held(budget.Requests) > 0 || f.stalled.Load() != 1 {
				t.Errorf("%s: a stalled request holds %d bytes", method, f.held(budget.Requests))
			}
		})
	}
}

func sendForever(ss grpc.ServerStream) error {
	for {
		if err := ss.SendMsg(&message{Value: make([]byte, 100_000)}); err != nil {
			return err
		}
	}
}

func TestStall_unreadStream(t *testing.T) {
	withBudget(t, &service{stream: sendForever}, nil, func(t *testing.T, f *budgetFixture) {
		c := f.client(t, grpc.WithStaticStreamWindowSize(initialWindow))
		slow := openStream(t.Context(), t, c)
		stopped := openStream(t.Context(), t, c)
		time.Sleep(time.Minute) // nobody needs their memory
		for range 5 {
			if err := slow.RecvMsg(new(message)); err != nil {
				t.Fatalf("the slow reader: %v", err)
			}
			f.contend(budget.Events, budget.StallTimeout-time.Second)
		}
		if err := stopped.RecvMsg(new(message)); status.Code(err) != codes.Internal || f.stalled.Load() != 1 {
			t.Errorf("the stopped reader: %v, with %d resets", err, f.stalled.Load())
		}
	})
}

func TestStall_pacedStreamIsLeftAlone(t *testing.T) {
	paced := func(o *MemoryOptions) { o.Paced = []string{streamMethod} }
	withBudget(t, &service{stream: sendForever}, paced, func(t *testing.T, f *budgetFixture) {
		openStream(t.Context(), t, f.client(t, grpc.WithStaticStreamWindowSize(initialWindow)))
		f.contend(budget.Responses, time.Minute)
		if f.stalled.Load() > 0 {
			t.Error("the stream was reset")
		}
	})
}

// The client grants the maximum window, so writes block on the socket. Each stream can send only
// once in several stall timeouts.
func TestStall_unreadSocket(t *testing.T) {
	const streams = 40
	withBudget(t, &service{stream: sendForever}, nil, func(t *testing.T, f *budgetFixture) {
		w := dial(t, f.fixture)
		err := errors.Join(
			w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: maxWindow}), w.WriteWindowUpdate(0, 1<<30))
		for id := range uint32(streams) {
			err = errors.Join(err, w.begin(2*id+1, streamMethod))
		}

		for range 20 {
			f.contend(budget.Responses, 2*time.Second)
			_, readErr := io.CopyN(io.Discard, w.Conn, 100_000)
			err = errors.Join(err, readErr)
		}
		if buffers := f.held(budget.Connections); err != nil || f.stalled.Load() > 0 || buffers > 4*maxFill {
			t.Fatalf("a slow reader: %v, with %d resets and %d bytes of write buffers", err, f.stalled.Load(), buffers)
		}

		f.contend(budget.Responses, budget.StallTimeout+time.Second)
		if n := f.stalled.Load(); n != streams {
			t.Errorf("%d streams were reset", n)
		}
	})
}

// All queued calls of a frozen client are canceled together, instead of each holding memory for a
// full stall timeout.
func TestStall_frozenClientLosesItsWaitingCalls(t *testing.T) {
	const calls = 20
	withBudget(t, &service{call: echo}, nil, func(t *testing.T, f *budgetFixture) {
		w := dial(t, f.fixture)
		messagePrefix := binary.BigEndian.AppendUint32([]byte{0}, 500_000)
		for id := range uint32(calls) {
			if err := errors.Join(w.begin(2*id+1, unaryMethod), w.WriteData(2*id+1, false, messagePrefix)); err != nil {
				t.Fatal(err)
			}
		}

		time.Sleep(budget.StallTimeout + time.Second)
		if n := f.stalled.Load(); n != calls || f.held(budget.Requests) > 0 {
			t.Errorf("%d calls were canceled, and %d bytes are held", n, f.held(budget.Requests))
		}
	})
}

func TestMemory_buffersOfAStream(t *testing.T) {
	const size = 1000
	sendOnly := &service{stream: func(ss grpc.ServerStream) (err error) {
		for err == nil {
			err = ss.SendMsg(&message{Value: make([]byte, size)})
		}
		return err
	}}

	withBudget(t, sendOnly, nil, func(t *testing.T, f *budgetFixture) {
		s := openStream(t.Context(), t, f.client(t, grpc.WithStaticStreamWindowSize(initialWindow)))
		for range 60 {
			if err := s.SendMsg(&message{Value: make([]byte, size)}); err != nil {
				t.Fatal(err)
			}
		}

		time.Sleep(time.Second)
		if f.held(budget.Queued) < 40*size || f.held(budget.Streams) < streamBytes+maxUnsent/2 {
			t.Errorf("a stream that is full in both directions holds %v", f.budget.Usage().Held)
		}
	})
}
