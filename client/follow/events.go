package follow

import (
	"context"
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// maxQueuedBytes bounds the events that were received but not sent yet.
	maxQueuedBytes = 32 << 20
	// maxRevisionBytes is the largest revision that is sent in one step: a request of the default
	// maximum size, plus etcd's overhead. A larger revision needs a copy of its own.
	maxRevisionBytes = 7 << 18
)

// eventQueue holds the events that were received but not sent yet. Those that arrive during a step
// are batched into the next one.
type eventQueue struct {
	added, drained chan struct{} // signals, with a buffer of one

	mu      sync.Mutex
	records []*conclavepb.FollowRecord // of complete revisions
	bytes   int
}

// add queues the events of a response, and blocks while the queue is full.
func (q *eventQueue) add(ctx context.Context, events []*clientv3.Event) error {
	records, size, err := recordsOf(events)
	if err != nil {
		return err
	}

	q.mu.Lock()
	q.records = append(q.records, records...)
	q.bytes += size
	full := q.bytes > maxQueuedBytes
	q.mu.Unlock()
	wait.Signal(q.added)

	for full {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-q.drained:
		}
		q.mu.Lock()
		full = q.bytes > maxQueuedBytes
		q.mu.Unlock()
	}
	return nil
}

func (q *eventQueue) drain() []*conclavepb.FollowRecord {
	q.mu.Lock()
	defer q.mu.Unlock()
	records := q.records
	q.records = nil
	q.bytes = 0
	wait.Signal(q.drained)
	return records
}

// recordsOf converts events to the records that the source stores. Within a revision, both have the
// same order.
func recordsOf(events []*clientv3.Event) (records []*conclavepb.FollowRecord, size int, err error) {
	for i, ev := range events {
		r := &conclavepb.FollowRecord{Main: ev.Kv.ModRevision}
		if i > 0 && events[i-1].Kv.ModRevision == r.Main {
			r.Sub = records[i-1].Sub + 1
		}

		if ev.Type == clientv3.EventTypeDelete {
			r.Deleted = true
			r.Value, err = tombstone(ev.Kv.Key)
		} else {
			r.Value, err = proto.Marshal(ev.Kv)
		}
		if err != nil {
			return nil, 0, err
		}

		records = append(records, r)
		size += recordSize(r)
	}
	return records, size, nil
}

func tombstone(key []byte) ([]byte, error) { return proto.Marshal(&mvccpb.KeyValue{Key: key}) }

// recordSize estimates a record's size in a step.
func recordSize(r *conclavepb.FollowRecord) int { return len(r.GetValue()) + 32 }

// replicateEvents sends what the source writes after a revision. It always returns an error.
func (r *replicator) replicateEvents(ctx context.Context, w *source.Watch, after int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	q := &eventQueue{added: make(chan struct{}, 1), drained: make(chan struct{}, 1)}
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel(nil)
	work.Go(func() { cancel(r.receiveEvents(ctx, w, after, q)) })

	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-q.added:
		}
		var err error
		if after, err = r.sendRevisions(ctx, after, q.drain()); err != nil {
			return err
		}
	}
}

// receiveEvents queues the events after a revision. It always returns an error.
func (r *replicator) receiveEvents(ctx context.Context, w *source.Watch, after int64, to *eventQueue) error {
	err := w.Each(ctx, after+1, func(resp *pb.WatchResponse) error {
		r.progress.observeSource(resp.GetHeader().GetRevision())
		return to.add(ctx, resp.GetEvents())
	})
	if errors.Is(err, rpctypes.ErrCompacted) {
		return errCompacted
	}
	return err
}

// sendRevisions sends complete revisions in batches, and returns the last one that was sent.
func (r *replicator) sendRevisions(ctx context.Context, after int64, records []*conclavepb.FollowRecord) (int64, error) {
	for len(records) > 0 {
		// Take as many complete revisions as fit in maxStepBytes, and always at least one.
		n, size := 0, 0 // of complete revisions
		for i, revisionSize := 0, 0; i < len(records); i++ {
			revisionSize += recordSize(records[i])
			if i+1 < len(records) && records[i+1].GetMain() == records[i].GetMain() {
				continue
			}
			if n > 0 && size+revisionSize > maxStepBytes {
				break
			}
			n = i + 1
			size += revisionSize
			revisionSize = 0
		}

		last := records[n-1].GetMain()
		var err error
		if size > maxRevisionBytes {
			err = r.sendLargeRevision(ctx, records[:n])
		} else {
			err = r.send(ctx, &conclavepb.FollowFeed{After: after, Records: records[:n]})
		}
		if err != nil {
			return after, err
		}

		after = last
		records = records[n:]
		r.progress.observeCopy(after)
	}
	return after, nil
}

// sendLargeRevision sends a revision that exceeds one step as a copy, so that no client sees a part
// of it.
func (r *replicator) sendLargeRevision(ctx context.Context, records []*conclavepb.FollowRecord) error {
	st, err := r.status(ctx)
	if err != nil {
		return err
	}
	c, err := r.newCopy(ctx, st)
	if err != nil {
		return err
	}

	for len(records) > 0 {
		n := 0
		for size := 0; n < len(records) && size < maxStepBytes; n++ {
			size += recordSize(records[n])
		}
		if err := c.sendRecords(ctx, records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}

	return c.finishCopy(ctx, -1)
}
