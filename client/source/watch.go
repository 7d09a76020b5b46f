package source

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A Watch is one watch stream to the source of a replication. etcd's client resumes a
// broken watch silently, even if another cluster has the address by then. This one never
// resumes: a source cannot be restored or replaced without breaking the stream, so whatever was
// verified after the stream opened holds for as long as it stays open.
type Watch struct {
	stream    pb.Watch_WatchClient
	key, end  []byte
	idleID    int64 // ID of the watch that only keeps the stream open
	responses chan *pb.WatchResponse
}

// WithWatch opens a stream for the keys with a prefix, and calls do with a context that is canceled
// when the stream fails. In that case it returns the stream's error.
func WithWatch(ctx context.Context, source *clientv3.Client, prefix string, do func(context.Context, *Watch) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var receiving sync.WaitGroup
	defer receiving.Wait()
	defer cancel(nil)

	w := &Watch{key: []byte(max(prefix, "\x00")), end: []byte(clientv3.GetPrefixRangeEnd(prefix)), responses: make(chan *pb.WatchResponse)}
	if err := w.open(ctx, source); err != nil {
		return err
	}
	receiving.Go(func() { cancel(w.receive(ctx)) })

	err := do(ctx, w)
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || status.Code(err) == codes.Canceled) {
		return context.Cause(ctx)
	}
	return err
}

// open creates a watch without events, so that the stream reaches a member even through a proxy.
func (w *Watch) open(ctx context.Context, source *clientv3.Client) (err error) {
	// A plain call first: it reports an unreachable source, where the stream would wait silently.
	callCtx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()

	// etcd's tokens contain a raft index, and a request waits until the member has reached it. After
	// a restore, a request with the old token would wait indefinitely.
	if source.Username != "" {
		if err := LogIn(callCtx, source.ActiveConnection()); err != nil {
			return err
		}
	}
	if _, err := source.Get(callCtx, string(w.key), clientv3.WithCountOnly()); err != nil {
		return err
	}

	w.stream, err = pb.NewWatchClient(source.ActiveConnection()).Watch(clientv3.WithRequireLeader(ctx), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return streamError(err)
	}

	w.create(&pb.WatchCreateRequest{Key: w.key, Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE}})
	created, err := w.stream.Recv()
	if err != nil {
		return streamError(err)
	}
	w.idleID = created.GetWatchId()
	return cancelError(created)
}

func (w *Watch) create(r *pb.WatchCreateRequest) {
	_ = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}) // Recv reports a broken stream
}

// receive always returns an error.
func (w *Watch) receive(ctx context.Context) error {
	for {
		resp, err := w.stream.Recv()
		if err != nil {
			return streamError(err)
		}
		isControl := resp.GetCreated() || resp.GetWatchId() == w.idleID
		if !resp.GetCanceled() && isControl {
			continue
		}
		select {
		case w.responses <- resp:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Each calls handle with the events from a revision on, and with progress notifications, which have
// no events. It may be called once, and always returns an error, such as rpctypes.ErrCompacted.
func (w *Watch) Each(ctx context.Context, from int64, handle func(*pb.WatchResponse) error) error {
	w.create(&pb.WatchCreateRequest{Key: w.key, RangeEnd: w.end, StartRevision: from, ProgressNotify: true})
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case resp := <-w.responses:
			if err := cancelError(resp); err != nil {
				return err
			}
			if err := handle(resp); err != nil {
				return err
			}
		}
	}
}

// cancelError returns why the source canceled a watch, or nil if it did not. Reasons other than
// a compaction are retried: if they persist, the reads before the next watch fail too.
func cancelError(resp *pb.WatchResponse) error {
	switch {
	case resp.GetCompactRevision() != 0:
		return rpctypes.ErrCompacted
	case resp.GetCanceled():
		return status.Errorf(codes.Unavailable, "the source canceled the watch: %s", resp.GetCancelReason())
	}
	return nil
}

func streamError(err error) error {
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Unavailable, "the source closed the watch")
	}
	return status.Errorf(codes.Unavailable, "the watch on the source failed: %s", status.Convert(err).Message())
}
