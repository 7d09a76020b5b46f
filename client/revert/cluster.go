package revert

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// Keys is a range of keys, as in etcd's requests. Without End, it is one key.
type Keys struct{ Key, End string }

// Prefix returns the keys that have a prefix.
func Prefix(prefix string) Keys { return Keys{max(prefix, "\x00"), clientv3.GetPrefixRangeEnd(prefix)} }

// A Scan returns the next key in order, and nil after the last one.
type Scan func() (*mvccpb.KeyValue, error)

// Cluster is a running cluster.
type Cluster struct {
	Client  *clientv3.Client
	Timeout time.Duration // of one request
}

// maxAttempts is how often a request is sent while the cluster is unavailable or throttles the caller.
const maxAttempts = 8

// retry repeats a request that is safe to repeat.
func (c *Cluster) retry(ctx context.Context, request func(context.Context) error) error {
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for attempt := 1; ; attempt++ {
		attemptCtx, cancel := context.WithTimeout(ctx, c.Timeout)
		err := request(attemptCtx)
		cancel()
		transient := client.IsUnavailable(err) || errors.Is(err, rpctypes.ErrTooManyRequests)
		if !transient || attempt == maxAttempts || !wait.For(ctx, backoff.Next()) {
			return err
		}
	}
}

// Revision returns the current revision. It fails if the caller may not read the keys.
func (c *Cluster) Revision(ctx context.Context, keys Keys) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	resp, err := c.Client.Get(ctx, keys.Key, clientv3.WithRange(keys.End), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return resp.Header.Revision, nil
}

// Readable returns an error if the keys cannot be read at a revision, such as rpctypes.ErrCompacted.
func (c *Cluster) Readable(ctx context.Context, keys Keys, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	_, err := c.Client.Get(ctx, keys.Key, clientv3.WithRev(revision), clientv3.WithCountOnly())
	return err
}

var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// Scan reads the keys at a revision, until ctx is canceled. It uses a stream, because a member counts
// the rest of the range for each page of an earlier revision. etcd before 3.7 has only pages.
func (c *Cluster) Scan(ctx context.Context, keys Keys, revision int64) Scan {
	request := &pb.RangeRequest{Key: []byte(keys.Key), RangeEnd: []byte(keys.End), Revision: revision}
	stream, err := pb.NewKVClient(c.Client.ActiveConnection()).RangeStream(ctx, request, anySize)

	var part []*mvccpb.KeyValue
	pages := c.Pages(ctx, keys, revision)
	return func() (*mvccpb.KeyValue, error) {
		for len(part) == 0 && err == nil {
			var resp *pb.RangeStreamResponse
			resp, err = stream.Recv()
			part = resp.GetRangeResponse().GetKvs()
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil, nil
		case status.Code(err) == codes.Unimplemented:
			return pages()
		case err != nil:
			return nil, rpctypes.Error(err)
		}

		kv := part[0]
		part = part[1:]
		return kv, nil
	}
}

// pageKeys is the number of keys in a page.
const pageKeys = 256

// Pages is Scan with one request for each page. Revision 0 means the revision of the first response.
func (c *Cluster) Pages(ctx context.Context, unread Keys, revision int64) Scan {
	var page []*mvccpb.KeyValue
	more := true
	read := func(ctx context.Context) error {
		resp, err := c.Client.Get(ctx, unread.Key, clientv3.WithRange(unread.End), clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return err
		}

		revision = cmp.Or(revision, resp.Header.Revision)
		page = resp.Kvs
		more = resp.More
		if more {
			unread.Key = string(page[len(page)-1].Key) + "\x00"
		}
		return nil
	}

	return func() (*mvccpb.KeyValue, error) {
		if len(page) == 0 && more {
			if err := c.retry(ctx, read); err != nil {
				return nil, err
			}
		}
		if len(page) == 0 {
			return nil, nil
		}

		kv := page[0]
		page = page[1:]
		return kv, nil
	}
}
