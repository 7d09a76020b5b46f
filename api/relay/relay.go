package relay

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

const (
	// connectTimeout is how long a request waits for a replicator, which may be restarting. After
	// that its client is sent to another member.
	connectTimeout = 500 * time.Millisecond
	// fenceRetryInterval is the time between two attempts while the source is fenced. An operator
	// may remove the fence.
	fenceRetryInterval = time.Second
	// fenceTimeout bounds the wait for the cutover, for requests without a deadline.
	fenceTimeout = time.Minute
	// maxLarge bounds the number of running requests whose responses may be large, with ample memory.
	maxLarge = 4
)

// errNotFollowing means that this cluster has stopped following, and serves requests itself.
var errNotFollowing = errors.New("relay: the cluster no longer follows another")

// Member is the local member. api.Backend documents the methods.
type Member interface {
	KV
	Leases
	Following() *member.Following
	Shown(context.Context) error
	AwaitRevision(ctx context.Context, revision int64) error
	Changed() <-chan struct{}
	Header(revision int64) *pb.ResponseHeader
	AuthView() *auth.View
	Authorize(ctx context.Context, method string, req any) error
	Confirm(ctx context.Context, method string, req any) error
}

// Options configure a Relay. All fields are required.
type Options struct {
	Member          Member
	Timeout         time.Duration      // of a request
	MaxRequestBytes int                // of a write, as the member enforces it for its own
	ErrorText       func(error) string // returns the message that a client would get
	Work            *sync.WaitGroup    // for goroutines that outlive their calls
}

// Relay passes requests to the source cluster. Use its KV and Leases methods while it is Active. A
// request that arrives after the cutover is passed to the member.
type Relay struct {
	Options
	streams streams
	large   chan struct{} // one element for each running request whose response may be large

	mu      sync.Mutex
	round   *round        // the round that reads may still join
	probing chan struct{} // held by the caller that runs a round
}

// New returns a Relay without streams.
func New(o Options) *Relay {
	large := make(chan struct{}, max(budget.Scaled(maxLarge), 1))
	return &Relay{Options: o, streams: streams{opened: make(chan struct{})}, large: large, probing: make(chan struct{}, 1)}
}

// Active reports whether this cluster follows another one. It does not block.
func (rl *Relay) Active() bool { return rl.Member.Following() != nil }

// roundTrip sends a request to the source and returns its response. The request has
// an effect at most once. It returns errNotFollowing after the cutover, when this cluster must
// serve the request.
func (rl *Relay) roundTrip(ctx context.Context, method string, req, resp proto.Message) error {
	body, err := proto.Marshal(req)
	if err != nil {
		return err
	}

	fenced, cancel := context.WithTimeoutCause(ctx, fenceTimeout, member.ErrTimeout)
	defer cancel()
	for {
		changed := rl.Member.Changed()
		state := rl.Member.Following()
		if state == nil {
			return errNotFollowing
		}

		if !waitsForCutover(state, method) {
			raw, err := rl.try(ctx, method, body)
			if err == nil {
				return proto.Unmarshal(raw, resp)
			}
			if !isFence(err) && !(errors.Is(err, errNoStream) && rl.cuttingOver()) {
				return err
			}
		}

		// A fenced cluster refused the request, so it had no effect: try again.
		select {
		case <-changed:
		case <-time.After(fenceRetryInterval):
		case <-fenced.Done():
			return context.Cause(fenced)
		}
	}
}

// waitsForCutover reports whether a request has to wait until the cutover is complete. The fence does not
// prevent changes of users and roles after their last copy.
func waitsForCutover(f *member.Following, method string) bool {
	return inCutover(f) && strings.HasPrefix(method, "/etcdserverpb.Auth/")
}

// isFence reports whether an error is that of a cluster with the alarm CORRUPT.
func isFence(err error) bool {
	s := status.Convert(err)
	want := status.Convert(rpctypes.ErrGRPCCorrupt)
	return s.Code() == want.Code() && s.Message() == want.Message()
}

func inCutover(f *member.Following) bool {
	return f.Phase == conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING
}

// cuttingOver reports whether no replicator will connect again, because this cluster replaces the source.
func (rl *Relay) cuttingOver() bool {
	state := rl.Member.Following()
	return state == nil || inCutover(state)
}

// try sends a request through one of the streams. It sends the request again only if that has
// not left this member.
func (rl *Relay) try(ctx context.Context, method string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, rl.Timeout, member.ErrTimeout)
	defer cancel()
	connecting, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	for {
		pending, err := rl.streams.send(method, body, rl.Timeout)
		if err == nil {
			var raw []byte
			if raw, err = rl.streams.await(ctx, pending); err == nil {
				return raw, nil
			}
		}
		if !errors.Is(err, errNoStream) {
			return nil, err
		}

		if err := rl.streams.awaitStream(connecting); err != nil {
			return nil, err
		}
	}
}

// response is a pointer to one of etcd's responses.
type response[T any] interface {
	*T
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// forward authorizes a client's request, lets the source perform it, and waits until this member
// has the result. So the client reads its own writes. After the cutover it calls local.
func forward[Q proto.Message, T any, A response[T]](ctx context.Context, rl *Relay, method string, req Q, local func(context.Context, Q) (A, error)) (A, error) {
	if err := rl.Member.Shown(ctx); err != nil { // there may be no users before that
		return nil, err
	}
	// The source does not know the caller. So the caller's permissions must be confirmed
	// by the other members, not only by this one.
	if err := rl.Member.Confirm(ctx, method, req); err != nil {
		return nil, err
	}

	resp := A(new(T))
	err := rl.roundTrip(ctx, method, req, resp)
	if errors.Is(err, errNotFollowing) {
		return local(ctx, req)
	}
	if err != nil {
		return nil, err
	}

	if err := rl.awaitRevision(ctx, resp.GetHeader().GetRevision()); err != nil {
		return nil, err
	}
	rl.replaceHeader(resp.GetHeader())
	return resp, nil
}

// awaitRevision waits until this member has applied a revision, but at most rl.Timeout.
func (rl *Relay) awaitRevision(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, rl.Timeout)
	defer cancel()
	return rl.Member.AwaitRevision(ctx, revision)
}

// replaceHeader changes the header of the source's response to one of this member.
func (rl *Relay) replaceHeader(h *pb.ResponseHeader) {
	if h != nil {
		own := rl.Member.Header(h.Revision)
		h.ClusterId = own.ClusterId
		h.MemberId = own.MemberId
		h.RaftTerm = own.RaftTerm
	}
}

// round is one request for the newest revision. All reads that arrive before it is sent share
// it.
type round struct {
	done     chan struct{}
	revision int64
	err      error
}

// revisionProbe is a cheap read. Only the revision in its response matters.
var revisionProbe = &pb.RangeRequest{Key: []byte{0}, CountOnly: true}

// Sync returns once this member has everything that was acknowledged before the call, here or by
// the source.
func (rl *Relay) Sync(ctx context.Context) error {
	revision, err := rl.sourceRevision(ctx)
	if errors.Is(err, errNotFollowing) {
		return nil // the local read is linearizable
	}
	if err != nil {
		return err
	}
	return rl.awaitRevision(ctx, revision)
}

// sourceRevision returns the source's current revision.
func (rl *Relay) sourceRevision(ctx context.Context) (int64, error) {
	for {
		rl.mu.Lock()
		if rl.round == nil {
			rl.round = &round{done: make(chan struct{})}
		}
		r := rl.round
		rl.mu.Unlock()

		select {
		case <-r.done:
		case rl.probing <- struct{}{}:
			rl.runRound(ctx, r)
			<-rl.probing
		case <-ctx.Done():
			return 0, ctx.Err()
		}

		// The round may have failed because the caller that started it gave up.
		abandoned := errors.Is(r.err, context.Canceled) || errors.Is(r.err, context.DeadlineExceeded)
		if !abandoned || ctx.Err() != nil {
			return r.revision, r.err
		}
	}
}

// runRound sends the request of a round, unless another caller has done so. The caller must hold
// probing.
func (rl *Relay) runRound(ctx context.Context, r *round) {
	rl.mu.Lock()
	unsent := rl.round == r
	if unsent {
		rl.round = nil
	}
	rl.mu.Unlock()
	if !unsent {
		return
	}

	defer close(r.done)
	resp := new(pb.RangeResponse)
	r.err = rl.roundTrip(ctx, pb.KV_Range_FullMethodName, revisionProbe, resp)
	r.revision = resp.GetHeader().GetRevision()
}
