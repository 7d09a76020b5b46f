package revert

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// CompactedError means that the history before Revision is gone. It wraps rpctypes.ErrCompacted.
type CompactedError struct{ Revision int64 }

func (e *CompactedError) Error() string {
	return fmt.Sprintf("the history before revision %d has been compacted", e.Revision)
}

func (e *CompactedError) Unwrap() error { return rpctypes.ErrCompacted }

// progressInterval is the interval of progress requests. A member ignores them while it has not
// reached the start of the watch.
const progressInterval = 200 * time.Millisecond

// History calls each with the events of the revisions from first to last, in order and with their
// previous values, unless those are compacted. Error: *CompactedError.
func (c *Cluster) History(ctx context.Context, keys Keys, first, last int64, each func([]*mvccpb.Event) error) error {
	if err := c.checkProgress(ctx); err != nil {
		return err
	}
	return c.replay(ctx, keys, first, last, true, each)
}

// checkProgress refuses an etcd that can report a watch's progress ahead of its events: the history would seem to end early.
func (c *Cluster) checkProgress(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	status, _ := pb.NewMaintenanceClient(c.Client.ActiveConnection()).Status(ctx, &pb.StatusRequest{}) // later versions may require root

	var minor, patch int
	parsed, _ := fmt.Sscanf(status.GetVersion(), "3.%d.%d", &minor, &patch)
	tooOld := minor < 4 || (minor == 4 && patch < 31) || (minor == 5 && patch < 13)
	if parsed == 2 && tooOld {
		return fmt.Errorf("etcd %s cannot tell where the history ends; this command requires conclave, or at least etcd 3.4.31 or 3.5.13", status.GetVersion())
	}
	return nil
}

// Events is History without the previous values.
func (c *Cluster) Events(ctx context.Context, keys Keys, first, last int64, each func([]*mvccpb.Event) error) error {
	return c.replay(ctx, keys, first, last, false, each)
}

func (c *Cluster) replay(ctx context.Context, keys Keys, first, last int64, prevKV bool, each func([]*mvccpb.Event) error) error {
	if first > last {
		return nil
	}

	var sender sync.WaitGroup
	defer sender.Wait()
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()

	// etcd's client would wait forever for a cluster that has gone away.
	stream, err := pb.NewWatchClient(c.Client.ActiveConnection()).Watch(ctx, anySize)
	if err != nil {
		return rpctypes.Error(err)
	}

	sender.Go(func() {
		err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: []byte(keys.Key), RangeEnd: []byte(keys.End), StartRevision: first, PrevKv: prevKV, Fragment: true,
		}}})
		for more := true; more && err == nil; more = wait.For(ctx, progressInterval) { // Recv reports a broken stream
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		}
	})

	for reached := int64(0); reached < last; {
		resp, err := stream.Recv()
		switch events := resp.GetEvents(); {
		case err != nil:
			return rpctypes.Error(err)
		case resp.CompactRevision != 0:
			return &CompactedError{resp.CompactRevision}
		case resp.Canceled:
			return fmt.Errorf("cannot read the history: %s", resp.CancelReason)
		case len(events) > 0:
			if !resp.Fragment { // otherwise the revision continues
				reached = events[len(events)-1].Kv.ModRevision
			}
			if err := each(slices.DeleteFunc(events, func(e *mvccpb.Event) bool { return e.Kv.ModRevision > last })); err != nil {
				return err
			}
		case !resp.Created: // a progress notification
			reached = resp.Header.Revision
		}
	}
	return nil
}
