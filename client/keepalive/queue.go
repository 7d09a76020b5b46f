package keepalive

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	errKeyDeleted  = errors.New("the waiter's key was deleted")
	errWatchClosed = errors.New("lost watcher waiting for delete") // etcd's text
)

// A Turn is the first place in the queue of a lock or an election.
type Turn struct {
	Key      string
	Revision int64 // at which the key was found to be the first
}

// Acquire puts a key with value at the end of the queue of a lock or an election, and waits until it
// is the first. The key remains until the lease is released, even after an error.
//
// It uses the same keys as etcd's package concurrency. That package fails if its watch resumes at
// a compacted revision, and its Mutex then gives up its place in the queue.
func (l *Lease) Acquire(ctx context.Context, name, value string) (Turn, error) {
	client := l.Session.Client()
	prefix := QueuePrefix(name)
	key := fmt.Sprintf("%s%x", prefix, l.ID)

	getOldest := clientv3.OpGet(prefix, clientv3.WithFirstCreate()...)
	enqueued, err := client.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, value, clientv3.WithLease(l.ID)), getOldest).
		Else(clientv3.OpGet(key), getOldest).Commit()
	if err != nil {
		return Turn{}, err
	}

	created := enqueued.Header.Revision
	if !enqueued.Succeeded {
		created = enqueued.Responses[0].GetResponseRange().Kvs[0].CreateRevision
	}
	oldest := enqueued.Responses[1].GetResponseRange().Kvs
	if len(oldest) == 0 || oldest[0].CreateRevision == created {
		return Turn{Key: key, Revision: enqueued.Header.Revision}, nil
	}

	if err := awaitPredecessors(ctx, client, prefix, created); err != nil {
		return Turn{}, err
	}

	// If the key was deleted meanwhile, a later waiter may already be the first.
	own, err := client.Get(ctx, key)
	if err != nil {
		return Turn{}, err
	}
	if len(own.Kvs) == 0 || own.Kvs[0].CreateRevision != created {
		return Turn{}, errKeyDeleted
	}
	return Turn{Key: key, Revision: own.Header.Revision}, nil
}

// awaitPredecessors returns when a linearizable read finds no key below prefix that is older than
// the revision created. It reads again only after a deletion or a new compaction.
func awaitPredecessors(ctx context.Context, client *clientv3.Client, prefix string, created int64) error {
	predecessor := append(clientv3.WithLastCreate(), clientv3.WithMaxCreateRev(created-1))
	isDeletion := func(_ clientv3.WatchResponse, e *clientv3.Event) bool { return e.Type == clientv3.EventTypeDelete }

	for {
		resp, err := client.Get(ctx, prefix, predecessor...)
		if err != nil {
			return err
		}
		if len(resp.Kvs) == 0 {
			return nil
		}

		err = watchUntil(ctx, client, string(resp.Kvs[0].Key), isDeletion, clientv3.WithRev(resp.Header.Revision))
		if err != nil {
			return err
		}
	}
}

// watchUntil watches key until done returns true for an event. It also returns nil if events may
// have been missed because of a compaction, so the caller must read the current state afterwards.
func watchUntil(ctx context.Context, client *clientv3.Client, key string,
	done func(clientv3.WatchResponse, *clientv3.Event) bool, options ...clientv3.OpOption,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for resp := range client.Watch(ctx, key, options...) {
		err := resp.Err()
		if errors.Is(err, rpctypes.ErrCompacted) {
			return nil
		}
		if err != nil {
			return err
		}

		for _, event := range resp.Events {
			if done(resp, event) {
				return nil
			}
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	return errWatchClosed
}

// QueuePrefix returns the prefix of the keys of a lock or an election.
func QueuePrefix(name string) string { return name + "/" }
