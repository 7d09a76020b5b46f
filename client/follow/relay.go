package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	memberPollInterval = 5 * time.Second
	reconnectDelay     = time.Second
	heartbeatInterval  = time.Second      // see relay.proto
	heartbeatTimeout   = 4 * time.Second  // after which a member may have dropped the stream
	drainTimeout       = 10 * time.Second // for requests in flight at shutdown
)

// relay forwards to the source the requests that clients send to members of the new cluster.
type relay struct {
	cluster  *client.Options // the new cluster
	source   *relaySource
	renewers sync.WaitGroup
	work     sync.WaitGroup // the streams to members, which stop before the renewers

	mu      sync.Mutex
	streams map[string]streamState // by address
	missing map[uint64]time.Time   // members without a stream, and since when
}

// streamState is the member at the other end of a stream, or the error that closed it.
type streamState struct {
	member uint64
	err    error
}

// runRelay keeps a stream to each member until ctx is done. It warns about unreachable members.
func (r *replicator) runRelay(ctx context.Context) {
	source := &relaySource{conn: r.source.ActiveConnection(), renewals: make(chan renewal), verified: &r.verified}
	(&relay{cluster: &r.to.Options, source: source, streams: make(map[string]streamState)}).run(ctx, r.cluster, r.stderr)
}

func (r *relay) run(ctx context.Context, cluster *clientv3.Client, stderr io.Writer) {
	drainCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer r.renewers.Wait()
	defer cancel()
	for range renewalWorkers {
		r.renewers.Go(func() { (&renewer{conn: r.source.conn}).run(drainCtx, r.source.renewals) })
	}
	defer r.work.Wait()

	running := make(map[string]context.CancelFunc)
	lastWarning := ""
	for {
		addresses, warning := r.findAddresses(ctx, cluster)
		r.updateStreams(ctx, running, addresses)
		if warning != lastWarning && ctx.Err() == nil {
			lastWarning = warning
			if warning != "" {
				fmt.Fprintln(stderr, warning)
			}
		}

		pause := memberPollInterval
		if len(r.missing) > 0 {
			pause = reconnectDelay
		}
		if !wait.For(ctx, pause) {
			return
		}
	}
}

// updateStreams keeps one stream to each address, and closes all others.
func (r *relay) updateStreams(ctx context.Context, running map[string]context.CancelFunc, addresses []string) {
	for address, stop := range running {
		if !slices.Contains(addresses, address) {
			stop()
			delete(running, address)
		}
	}
	for _, address := range addresses {
		if running[address] == nil {
			serving, stop := context.WithCancel(ctx)
			running[address] = stop
			r.work.Go(func() { r.serve(serving, address) })
		}
	}
}

// findAddresses returns the addresses that need a stream: the endpoints, and those of members that
// no endpoint reaches. warning names the members that have had no stream for a while.
func (r *relay) findAddresses(ctx context.Context, cl *clientv3.Client) (addresses []string, warning string) {
	ctx, cancel := context.WithTimeout(ctx, memberPollInterval)
	defer cancel()
	list, err := cl.MemberList(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()

	addresses = slices.Clone(r.cluster.Endpoints)
	served := make(map[uint64]bool)
	for address, state := range r.streams {
		served[state.member] = true
		if state.member != 0 || err != nil {
			addresses = append(addresses, address)
		}
	}
	if err != nil {
		return addresses, fmt.Sprintf("Warning: cannot list the members, so new members cannot relay requests yet: %v", err)
	}

	var unserved []string
	missing := make(map[uint64]time.Time)
	for _, m := range list.Members {
		if served[m.ID] || m.IsLearner || len(m.ClientURLs) == 0 {
			continue
		}

		// Dial a member's own URLs only from the second round on, because a stream to an endpoint may still reach it.
		since, wasMissing := r.missing[m.ID]
		if !wasMissing {
			missing[m.ID] = time.Now()
			continue
		}
		missing[m.ID] = since
		addresses = append(addresses, m.ClientURLs...)
		if time.Since(since) > memberPollInterval {
			cause := errors.New("no response")
			for _, url := range m.ClientURLs {
				cause = cmp.Or(r.streams[url].err, cause)
			}
			unserved = append(unserved, fmt.Sprintf("%s (%v)", m.Name, cause))
		}
	}

	r.missing = missing
	if len(unserved) > 0 {
		warning = "Warning: clients cannot write through " + strings.Join(unserved, ", ")
	}
	return addresses, warning
}

// serve keeps a stream to an address open until ctx is done.
func (r *relay) serve(ctx context.Context, address string) {
	for ctx.Err() == nil {
		start := time.Now()
		err := r.serveOnce(ctx, address)
		r.recordAddress(address, streamState{err: err})
		if time.Since(start) <= reconnectDelay { // otherwise reconnect immediately: clients are waiting
			wait.For(ctx, reconnectDelay)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.streams, address)
}

func (r *relay) recordAddress(address string, state streamState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streams[address] = state
}

// serveOnce serves the requests of one stream. When ctx is done, it drains the requests in flight.
func (r *relay) serveOnce(ctx context.Context, address string) error {
	cl, err := r.cluster.ConnectTo([]string{address})
	if err != nil {
		return err
	}
	defer cl.Close()

	drainCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, cancel) })
	defer stop()

	stream, err := conclavepb.NewRelayClient(cl.ActiveConnection()).Serve(drainCtx, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return err
	}

	s := &relayStream{Relay_ServeClient: stream, source: r.source, lastHeartbeat: time.Now()}
	defer s.calls.Wait()
	defer cancel()
	s.calls.Go(func() { s.sendHeartbeats(ctx, drainCtx, cancel) })

	for {
		req, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case req.GetNumber() == 0:
			r.recordAddress(address, streamState{member: req.GetMember()})
			continue
		case s.stalled():
			return errors.New("this process was stalled, so pending requests may have timed out")
		}
		s.calls.Go(func() { s.respond(drainCtx, req) })
	}
}

// relayStream is one stream to a member. The member bounds the number of requests.
type relayStream struct {
	conclavepb.Relay_ServeClient
	source *relaySource
	calls  sync.WaitGroup

	mu            sync.Mutex // serializes Send
	lastHeartbeat time.Time
}

func (s *relayStream) send(a *conclavepb.RelayAnswer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Send(a)
}

// stalled reports whether the member may have dropped this stream and failed its requests. They must
// not be executed long after that.
func (s *relayStream) stalled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastHeartbeat) > heartbeatTimeout
}

// sendHeartbeats sends heartbeats until drainCtx is done, and announces the shutdown when ctx is
// done. It calls abort if the process was stalled for too long.
func (s *relayStream) sendHeartbeats(ctx, drainCtx context.Context, abort func()) {
	tick := time.Tick(heartbeatInterval)
	shutdown := ctx.Done()
	for {
		heartbeat := &conclavepb.RelayAnswer{}
		select {
		case <-shutdown:
			shutdown = nil
			heartbeat.Leaving = true
		case <-tick:
		case <-drainCtx.Done():
			return
		}

		s.mu.Lock()
		stalled := time.Since(s.lastHeartbeat) > heartbeatTimeout
		if !stalled {
			s.lastHeartbeat = time.Now()
		}
		s.mu.Unlock()
		if stalled || s.send(heartbeat) != nil {
			abort()
			return
		}
	}
}
