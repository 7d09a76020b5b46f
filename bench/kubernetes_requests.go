package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// storedObject is one object in the store.
type storedObject struct {
	key string
	mu  sync.Mutex // held during a request that changes the object
	rev int64      // of the last change
}

// step is one request of a cause.
type step struct {
	request, resource string
	bytes             int
	stale             bool    // with an old revision, so that it has no effect
	at                float64 // place among the other requests
}

// steps returns the requests of one cause in their order. On average they are as many as were
// recorded.
func (l *kubeLoad) steps(cause string) (steps []step) {
	for _, row := range l.recorded.Causes[cause] {
		n := int(row.Times + rand.Float64())
		for _, resource := range row.Resources {
			for i := range n {
				s := step{request: row.Request, resource: resource, bytes: row.Bytes.pick(), at: (float64(i) + 0.5) / float64(n)}
				switch row.Request {
				case reqCreate:
					s.at = -1
				case reqDelete: // only the last one succeeds: the API server tries with the revision in its cache first
					s.at = 1
					s.stale = i < n-1
				case reqGet:
					s.at = float64(i) / float64(n)
				}
				steps = append(steps, s)
			}
		}
	}

	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	return steps
}

// request makes one request until it succeeds. of is the object that the cause is about.
func (s *apiServer) request(ctx context.Context, st step, of *storedObject, due time.Time) error {
	if shared := s.shared[st.resource]; shared != nil {
		of = shared[rand.IntN(len(shared))]
	}
	if st.resource == "events" {
		of = s.newEvent(of)
	}

	for {
		once, cancel := context.WithTimeout(ctx, requestTimeout)
		err := s.attempt(once, st, of)
		cancel()
		switch {
		case err == nil:
			s.tally.add(kindOf(st), due, time.Now())
			return nil
		case ctx.Err() != nil:
			return nil
		case time.Since(due) > readyTimeout:
			return fmt.Errorf("%s of %s: %w", st.request, of.key, err)
		}

		s.tally.fail(kindOf(st), due)
		if pause(ctx, retryDelay) != nil {
			return nil
		}
	}
}

func (s *apiServer) attempt(ctx context.Context, st step, of *storedObject) error {
	if st.request == reqGet {
		return s.get(ctx, st.resource, of.key)
	}

	client := s.client(st.resource)
	of.mu.Lock()
	defer of.mu.Unlock()
	if st.stale {
		_, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(of.key), "=", of.rev-1)).
			Then(clientv3.OpDelete(of.key)).Else(clientv3.OpGet(of.key)).Commit()
		return err
	}

	var options []clientv3.OpOption
	if st.resource == "events" {
		lease, err := s.eventLease(ctx)
		if err != nil {
			return err
		}
		options = append(options, clientv3.WithLease(lease))
	}
	change := clientv3.OpPut(of.key, s.value(st.bytes), options...)
	if st.request == reqDelete {
		change = clientv3.OpDelete(of.key)
	}

	for {
		txn := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(of.key), "=", of.rev)).Then(change)
		if of.rev != 0 {
			txn = txn.Else(clientv3.OpGet(of.key))
		}
		resp, err := txn.Commit()
		if err != nil {
			return err
		}
		if resp.Succeeded {
			of.rev = resp.Header.Revision
			return nil
		}

		// An earlier attempt succeeded, and its answer was lost.
		if of.rev == 0 {
			return s.read(ctx, client, of)
		}
		found := resp.Responses[0].GetResponseRange().Kvs
		if len(found) == 0 {
			return nil
		}
		of.rev = found[0].ModRevision
	}
}

// read gets the revision of an object that exists.
func (s *apiServer) read(ctx context.Context, client *clientv3.Client, of *storedObject) error {
	resp, err := client.Get(ctx, of.key)
	if err == nil && len(resp.Kvs) == 1 {
		of.rev = resp.Kvs[0].ModRevision
	}
	return err
}

// value returns a value with the present time at its start.
func (l *kubeLoad) value(size int) string {
	from := rand.IntN(len(l.block) - size)
	return stamped(l.block[from : from+size])
}
