package api

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/jsongateway"
	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/api/outbox"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
)

// watchService is etcdserverpb.Watch.
type watchService struct {
	pb.UnimplementedWatchServer
	backend          WatchBackend
	authn            authenticator
	audit            *auditor      // nil: nothing is recorded
	fragmentBytes    int           // size above which a response is split, in bytes
	progressInterval time.Duration // time between progress notifications
	receivers        *sync.WaitGroup
	open             *openWatches
	durations        *watchDurations
	log              *watchLog
	mux              *listener.Mux
	memory           *budget.Budget
	meter            *meter
}

// errWatchCanceled ends a stream that its client canceled.
var errWatchCanceled = status.Error(codes.Canceled, "etcdserver: watch canceled")

// errNoWatch rejects a JSON request whose body is empty or requests nothing.
var errNoWatch = status.Error(codes.InvalidArgument, `the body asks for no watch; write {"create_request":{"key":"..."}}, with the key in base64`)

// watchStream is one call of Watch.
type watchStream struct {
	*watchService
	grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]
	updates     *kv.Stream
	authz       *watchAuthorizer
	account     *watchAccount
	out         *outbox.Outbox   // sends all responses
	allReceived chan struct{}    // closed when the client will request nothing more
	anyCreated  bool             // the client requested a watch; read it once allReceived is closed
	response    pb.WatchResponse // holds the update being sent; free again when Send returns
	sendStart   atomic.Int64     // when Send began to send an update, in Unix nanoseconds; 0: none is being sent
}

// Watch receives requests in one goroutine, and sends updates in its own. The receiving
// goroutine exits soon after this call does, since Recv then fails.
func (s *watchService) Watch(srv pb.Watch_WatchServer) error {
	w := &watchStream{watchService: s, BidiStreamingServer: srv, updates: s.backend.NewWatchStream(), allReceived: make(chan struct{})}
	w.account = &watchAccount{memory: s.memory, meter: s.meter}
	defer w.account.close() // once no watch can be created
	defer w.updates.Close()
	w.out = outbox.New(srv, s.memory, w.account.owner)
	defer w.out.Close()

	w.authz = newWatchAuthorizer(srv.Context(), s.authn, s.audit, w.updates)
	s.log.observe(srv.Context(), w.updates)
	defer s.open.add(w)()

	ctx, cancel := context.WithCancelCause(srv.Context())
	defer cancel(nil)
	s.receivers.Go(func() {
		if err := w.receiveAll(ctx); err != nil {
			cancel(err)
			return
		}
		close(w.allReceived)
	})

	err := w.sendAll(ctx)
	w.cancelAll(ctx, err)
	switch cause := context.Cause(ctx); {
	case errors.Is(err, kv.ErrClosed):
		return rpctypes.ErrGRPCStopped
	case ctx.Err() == nil:
		return err
	case errors.Is(cause, context.Canceled), status.Code(cause) == codes.Canceled:
		return errWatchCanceled
	default:
		return cause
	}
}

// receiveAll executes requests, and returns why it stopped. It returns nil when the client has closed its
// side of the stream and only listens from then on, as JSON clients do.
func (w *watchStream) receiveAll(ctx context.Context) error {
	if err := w.backend.Shown(ctx); err != nil {
		return toGRPC(err)
	}

	for {
		r, err := w.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		if err := w.updates.AwaitCapacity(ctx); err != nil {
			return err
		}
		switch r := r.GetRequestUnion().(type) {
		case *pb.WatchRequest_CreateRequest:
			if err := w.create(ctx, r.CreateRequest); err != nil {
				return err
			}
		case *pb.WatchRequest_CancelRequest:
			w.updates.Cancel(r.CancelRequest.GetWatchId())
		case *pb.WatchRequest_ProgressRequest:
			w.updates.AskProgress()
		}
	}
}

// create creates or refuses a watch. An error ends the stream.
func (w *watchStream) create(ctx context.Context, r *pb.WatchCreateRequest) error {
	w.anyCreated = true
	spec := kv.Watch{
		Key: r.GetKey(), End: r.GetRangeEnd(), Start: r.GetStartRevision(),
		PrevKV: r.GetPrevKv(), Notify: r.GetProgressNotify(), Fragment: r.GetFragment(), InParts: true,
		NoPut:    slices.Contains(r.GetFilters(), pb.WatchCreateRequest_NOPUT),
		NoDelete: slices.Contains(r.GetFilters(), pb.WatchCreateRequest_NODELETE),
	}
	if len(spec.Key) == 0 {
		spec.Key = []byte{0}
		r.Key = spec.Key
	}

	switch err := w.authz.create(ctx, r, spec, w.account); {
	case err == nil:
	case mustRetry(ctx, r, err):
		// The prefix matters: etcd's Go client gives up at the exact text of "no leader".
		return status.Error(codes.Unavailable, "cannot resume a watch now: "+status.Convert(toGRPC(err)).Message())
	case errors.Is(err, kv.ErrClosed): // the stream has ended
	default:
		refused := kv.WatchReport{Key: string(spec.Key), End: string(spec.End), Revision: spec.Start}
		w.log.cancel(ctx, causeOf(err), refused, 0, err)
	}
	return nil
}

// mustRetry reports whether err is a temporary refusal of a watch that may have been established before: a client
// resumes a watch by naming a revision. etcd's Go client never retries a refused watch, but it resumes all
// watches of a stream that ends with the code Unavailable, on the next of its endpoints.
func mustRetry(ctx context.Context, r *pb.WatchCreateRequest, err error) bool {
	if r.GetStartRevision() <= 0 || jsongateway.CallerOf(ctx) != nil {
		return false
	}
	err = toGRPC(err)
	return errors.Is(err, errTooManyRequests) || status.Code(err) == codes.Unavailable
}

// sendAll sends updates until ctx is done. The response to a JSON request also ends once no watch
// is left and none can come: many JSON clients only read events, and would wait forever. The
// stream of a gRPC client stays open, as in etcd.
func (w *watchStream) sendAll(ctx context.Context) error {
	// Up to 10% of jitter keeps the streams from sending their notifications at the same time.
	tick := time.NewTicker(w.progressInterval + rand.N(max(w.progressInterval/10, 1)))
	defer tick.Stop()
	feed := watchFeed{updates: w.updates, progress: tick.C, idle: w.out.Unreserve}

	isJSON := jsongateway.CallerOf(w.Context()) != nil
	var halfClosed <-chan struct{} // nil once it has been seen closed
	if isJSON {
		halfClosed = w.allReceived
	}

	for changed := w.authn.backend.Changed(); ; {
		u, ok, err := feed.next(ctx, changed, halfClosed)
		if err != nil {
			return err
		}

		changed = w.authn.backend.Changed()
		w.authz.reauthorize() // after next: its update may be newer than a change of permissions
		if ok && !w.updates.Lost(u) {
			if err := w.sendUpdate(ctx, &u); err != nil {
				return err
			}
		}

		// Only a JSON stream whose client has sent all its requests ends automatically.
		if !isJSON || !wait.IsClosed(halfClosed) {
			continue
		}
		halfClosed = nil
		switch {
		case !w.updates.Over():
		case !w.anyCreated:
			return errNoWatch
		default:
			return nil
		}
	}
}

func (w *watchStream) sendUpdate(ctx context.Context, u *kv.Update) error {
	start := time.Now()
	w.sendStart.Store(start.UnixNano())
	defer w.sendStart.Store(0)

	resp := &w.response
	defer resp.Reset() // releases the events
	resp.Header = w.backend.Header(u.Rev)
	resp.WatchId = u.ID

	switch u.Kind {
	case kv.Created:
		resp.Created = true
		if u.Err != nil {
			resp.Canceled = true
			resp.CancelReason = cancelReason(u.Err)
		}
	case kv.Canceled:
		resp.Canceled = true
		resp.CompactRevision = u.Compacted
		if u.Err != nil {
			resp.CancelReason = cancelReason(u.Err)
		}
		w.logCanceled(*u)
		w.account.remove(watchCost(len(u.Ended.Key) + len(u.Ended.End)))
	case kv.Events:
		return w.sendEvents(ctx, resp, u, start)
	case kv.Progress:
		err := w.out.Send(resp)
		w.durations.progress.Observe(time.Since(start).Seconds())
		return err
	}

	err := w.out.Send(resp)
	w.durations.control.Observe(time.Since(start).Seconds())
	return err
}

// cancelReason returns etcd's text for a refused watch. For a missing permission it is the text of
// the whole status: clients recognize it by that.
func cancelReason(err error) string {
	switch {
	case errors.Is(err, kv.ErrCompacted):
		return "etcdserver: mvcc: " + kv.ErrCompacted.Error()
	case errors.Is(err, kv.ErrEmptyRange), errors.Is(err, kv.ErrDuplicateWatch):
		return "mvcc: " + err.Error()
	case errors.Is(err, errTooManyRequests):
		return status.Convert(err).Message()
	}
	return toGRPCWithKeys(err).Error()
}
