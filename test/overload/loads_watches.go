package overload

import (
	"bytes"
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

func (j *job) encodeWatch(create *pb.WatchCreateRequest) []byte {
	return j.protocol.encode(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
}

// prefixWatch returns the request for a watch with previous values. Revision 0 means now.
func (j *job) prefixWatch(prefix string, revision int64) []byte {
	return j.encodeWatch(&pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: prefixEnd(prefix), StartRevision: revision, PrevKv: true,
	})
}

// ownPrefix returns a prefix to which no other load writes.
func (j *job) ownPrefix() string { return loadPrefix + j.name() + "/" }

// openWatch opens a stream, and waits until its first watch is created.
func openWatch(ctx context.Context, c *client, requests []byte) (*response, error) {
	stream, err := c.open(ctx, methodWatch, requests)
	if err != nil {
		return nil, err
	}
	return stream, awaitCreated(stream)
}

func awaitCreated(stream *response) error {
	var resp pb.WatchResponse
	if err := stream.next(&resp); err != nil {
		return err
	}
	if resp.Canceled || !resp.Created {
		return status.Errorf(codes.Unknown, "the watch was not created: %s", resp.CancelReason)
	}
	return nil
}

func (j *job) writeHistory() (err error) {
	j.revision, err = j.cluster.fill(historyPrefix, 30)
	return err
}

// resumeWatches resumes watches of quiet prefixes from before the writes of writeHistory.
func (j *job) resumeWatches(ctx context.Context) {
	c := j.client(ctx)
	runConcurrently(j.clients, func(i int) {
		wait.For(ctx, time.Duration(i)*5*time.Millisecond)
		_, err := openWatch(ctx, c, j.prefixWatch(keyAt(j.ownPrefix(), i), j.revision))
		j.record(ctx, err)
	})
}

func (j *job) fillOwnPrefix() error {
	_, err := j.cluster.fill(j.ownPrefix(), 10)
	return err
}

// deleteWatched deletes a large prefix whose watchers read two seconds late. It counts only what happens
// to the watchers after the delete was sent.
func (j *job) deleteWatched(ctx context.Context) {
	prefix := j.ownPrefix()
	streams := make([]*response, j.clients)
	runConcurrently(j.clients, func(i int) {
		stream, err := openWatch(ctx, j.client(ctx), j.prefixWatch(prefix, 0))
		if err == nil {
			streams[i] = stream
		} else if !isRefusal(err) {
			j.record(ctx, err)
		}
	})

	var readers sync.WaitGroup
	defer readers.Wait()
	for _, stream := range streams {
		readers.Go(func() {
			if stream != nil && wait.For(ctx, 2*time.Second) {
				j.record(ctx, stream.skip(megabyte))
				_ = stream.drain() // fails at the end of the round
			}
		})
	}

	c := j.clientOf(ctx, loadUser, overGRPC)
	request := overGRPC.encode(&pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)})
	for range wait.Every(ctx, 100*time.Millisecond) {
		if c.call(ctx, methodDelete, request) == nil {
			return
		}
	}
}

// leakWatches creates up to 100,000 watches of a quiet prefix for each client, and cancels none.
func (j *job) leakWatches(ctx context.Context) {
	streams := 20
	watchesPerStream := 5000
	if j.protocol == overWebSocket {
		watchesPerStream = 1000 // all are sent before the first response is read, so they must fit the socket
	}
	requests := bytes.Repeat(j.prefixWatch(j.ownPrefix(), 0), watchesPerStream)
	runConcurrently(j.clients, func(int) {
		c := j.client(ctx)
		for range streams {
			stream, err := openWatch(ctx, c, requests)
			j.record(ctx, err)
			for created := 1; err == nil && created < watchesPerStream; created++ {
				err = awaitCreated(stream)
				j.record(ctx, err)
			}
		}
	})
}

// leakStreams opens 1,000 watch streams for each client, and never reads them again. The first ten receive the
// writes of all other loads. The rest are quiet, so that the test does not have to buffer events for them.
func (j *job) leakStreams(ctx context.Context) {
	runConcurrently(j.clients, func(int) {
		c := j.client(ctx)
		for i := 0; i < 1000 && ctx.Err() == nil; i++ {
			prefix := j.ownPrefix()
			if i < 10 {
				prefix = loadPrefix
			}
			_, err := openWatch(ctx, c, j.prefixWatch(prefix, 0))
			j.record(ctx, err)
		}
	})
}
