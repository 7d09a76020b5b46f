package relay

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

const (
	// maxPending bounds the requests that wait for the source, and maxPendingBytes
	// their size. Further requests are refused.
	maxPending      = 8192
	maxPendingBytes = 64 << 20
	// maxResponseBytes bounds one response.
	maxResponseBytes = 64 << 20
	// heartbeatTimeout is how long a replicator may be silent. It sends a heartbeat every
	// second, because a host that fails does not close its connections.
	heartbeatTimeout = 5 * time.Second
)

// errNoStream refuses a request that was not sent anywhere. etcd's clients recognize exactly
// this text: they may then retry on another member, even for a write.
var errNoStream = status.Error(codes.Unavailable, "there is no connection available")

// errHeartbeat closes a stream that would never respond to its requests.
var errHeartbeat = status.Errorf(codes.Unavailable, "etcdserver: nothing has come from conclave follow for %v", heartbeatTimeout)

// errResponseTooLarge: the source may have performed the request.
var errResponseTooLarge = status.Errorf(codes.ResourceExhausted, "etcdserver: the answer of the followed cluster is longer than %d bytes", maxResponseBytes)

// streams distributes requests over the connected replicators.
type streams struct {
	mu      sync.Mutex
	open    []*stream
	opened  chan struct{} // closed when another stream opens
	lastID  uint64        // number of the newest request
	waiting int           // number of waiting requests
	bytes   int           // their size
}

type serverStream = grpc.BidiStreamingServer[conclavepb.RelayAnswer, conclavepb.RelayRequest]

// stream is one call of Serve.
type stream struct {
	queue    []*call          // requests that are not sent yet
	draining bool             // the stream gets no new requests
	drained  chan struct{}    // closed when the stream is draining and all its requests have responses
	wake     chan struct{}    // receives a signal when the queue may have a request
	sent     map[uint64]*call // sent requests without a response, by number
	lastSeen time.Time        // when the caller last sent something
	served   atomic.Bool      // something was sent to the caller
}

func newStream() *stream {
	return &stream{wake: make(chan struct{}, 1), drained: make(chan struct{}), sent: make(map[uint64]*call), lastSeen: time.Now()}
}

// call is a request for the source. Once it has left its stream's queue, it may
// have been sent.
type call struct {
	request  *conclavepb.RelayRequest
	stream   *stream
	response []byte
	err      error
	done     chan struct{} // closed once there is a response, or err
}

// Serve serves one replicator, and reports whether it sent it a request. authorize is called before
// each one: a caller from before authentication was enabled must not see later writes.
//
// Two goroutines receive and send, so that a replicator that hangs cannot block Serve. They exit
// soon after the call returns, because both then fail.
func (rl *Relay) Serve(ctx context.Context, srv serverStream, authorize func() error) (served bool, err error) {
	s := newStream()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	rl.streams.addStream(s)
	defer rl.streams.removeStream(s)
	rl.Work.Go(func() { cancel(rl.streams.receiveResponses(s, srv)) })
	rl.Work.Go(func() { cancel(rl.sendRequests(ctx, s, srv, authorize)) })
	err = rl.streams.awaitClose(ctx, s)
	return s.served.Load(), err
}

// awaitClose waits until a stream is drained, broken or silent.
func (r *streams) awaitClose(ctx context.Context, s *stream) error {
	tick := time.Tick(heartbeatTimeout / 5)
	for {
		select {
		case now := <-tick:
			if r.heartbeatExpired(s, now) {
				return errHeartbeat
			}
		case <-s.drained:
			return nil
		case <-ctx.Done():
			if cause := context.Cause(ctx); !errors.Is(cause, io.EOF) {
				return cause
			}
			return nil
		}
	}
}

// sendRequests sends the queued requests, and returns why it stopped.
func (rl *Relay) sendRequests(ctx context.Context, s *stream, srv serverStream, authorize func() error) error {
	if err := srv.Send(&conclavepb.RelayRequest{Member: rl.Member.Header(0).GetMemberId()}); err != nil {
		return err
	}

	for {
		changed := rl.Member.Changed()
		if err := authorize(); err != nil {
			return err
		}

		if next := rl.streams.next(s); next != nil {
			if err := srv.Send(next); err != nil {
				return err
			}
			s.served.Store(true)
			continue
		}

		select {
		case <-s.wake:
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// receiveResponses receives responses until there are no more, and returns why it stopped.
func (r *streams) receiveResponses(s *stream, srv serverStream) error {
	for {
		resp, err := srv.Recv()
		if err != nil {
			return err
		}
		r.receiveResponse(s, resp)
	}
}

func (r *streams) heartbeatExpired(s *stream, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Sub(s.lastSeen) > heartbeatTimeout
}

func (r *streams) addStream(s *stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, s)
	close(r.opened)
	r.opened = make(chan struct{})
}

// removeStream fails the requests that the stream was sent and has not responded to.
func (r *streams) removeStream(s *stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drainStream(s)
	for _, c := range s.sent {
		r.finish(c, member.ErrTimeoutConnLost)
	}
}

// drainStream stops new requests for a stream, and fails the queued ones so that they retry. mu
// is held.
func (r *streams) drainStream(s *stream) {
	if s.draining {
		return
	}
	s.draining = true
	r.open = slices.DeleteFunc(r.open, func(other *stream) bool { return other == s })

	queue := s.queue
	s.queue = nil
	for _, c := range queue {
		r.finish(c, errNoStream)
	}
	if len(s.sent) == 0 {
		close(s.drained)
	}
}

// next takes the next request from the stream's queue.
func (r *streams) next(s *stream) *conclavepb.RelayRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(s.queue) == 0 {
		return nil
	}
	c := s.queue[0]
	s.queue[0] = nil
	s.queue = s.queue[1:]
	s.sent[c.request.Number] = c
	return c.request
}

// receiveResponse adds a part to the response of a request. The request's caller may be gone.
func (r *streams) receiveResponse(s *stream, resp *conclavepb.RelayAnswer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	s.lastSeen = time.Now()
	if resp.GetLeaving() {
		r.drainStream(s)
	}

	c := s.sent[resp.GetNumber()]
	switch {
	case c == nil:
	case resp.GetCode() != uint32(codes.OK):
		r.finish(c, status.Error(codes.Code(resp.GetCode()), resp.GetMessage()))
	case len(c.response)+len(resp.GetPart()) > maxResponseBytes:
		r.finish(c, errResponseTooLarge)
	default:
		c.response = append(c.response, resp.GetPart()...)
		if !resp.GetMore() {
			r.finish(c, nil)
		}
	}
}

// finish completes a request. mu is held.
func (r *streams) finish(c *call, err error) {
	if wait.IsClosed(c.done) {
		return
	}

	r.waiting--
	r.bytes -= len(c.request.Request)
	c.err = err
	close(c.done)

	if _, wasSent := c.stream.sent[c.request.Number]; wasSent {
		delete(c.stream.sent, c.request.Number)
		if c.stream.draining && len(c.stream.sent) == 0 {
			close(c.stream.drained)
		}
	}
}

// send queues a request, and does not block. It returns errNoStream if there is no stream, and
// member.ErrTooManyRequests if too many requests wait.
func (r *streams) send(method string, request []byte, timeout time.Duration) (*call, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.open) == 0 {
		return nil, errNoStream
	}
	if r.waiting >= maxPending || r.bytes+len(request) > maxPendingBytes {
		return nil, member.ErrTooManyRequests
	}

	r.lastID++
	r.waiting++
	r.bytes += len(request)

	s := r.open[r.lastID%uint64(len(r.open))]
	c := &call{
		request: &conclavepb.RelayRequest{Number: r.lastID, Method: method, Request: request, TimeoutMs: timeout.Milliseconds()},
		stream:  s, done: make(chan struct{}),
	}
	s.queue = append(s.queue, c)
	wait.Signal(s.wake)
	return c, nil
}

// await waits for the response. After an error, the outcome of the request is unknown.
func (r *streams) await(ctx context.Context, c *call) ([]byte, error) {
	select {
	case <-c.done:
		return c.response, c.err
	case <-ctx.Done():
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	c.stream.queue = slices.DeleteFunc(c.stream.queue, func(queued *call) bool { return queued == c }) // it will never be sent
	r.finish(c, context.Cause(ctx))
	return c.response, c.err
}

func (r *streams) awaitStream(ctx context.Context) error {
	r.mu.Lock()
	opened := r.opened
	connected := len(r.open) > 0
	r.mu.Unlock()
	if connected {
		return nil
	}

	select {
	case <-opened:
		return nil
	case <-ctx.Done():
		return errNoStream
	}
}

// connected reports whether a replicator has a stream to this member.
func (r *streams) connected() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.open) > 0
}
