package overload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/test/testproc"
)

// FleetKind says what the clients of a Fleet do. Each has its own connection.
type FleetKind string

// The kinds of fleets.
const (
	Agents      FleetKind = "agents"       // a watch and a lease over gRPC
	JSONWatches FleetKind = "json-watches" // a watch over HTTP/1.1
)

// The sizes of the values that a fleet watches, in bytes.
const (
	smallEvent = 1000
	largeEvent = 100_000
)

// Fleet is a set of well-behaved clients of one user, all on the same member.
type Fleet struct {
	ctx     context.Context // of the connections
	job     *job
	clients []*fleetClient
}

// NewFleet enables authentication in the target, and returns an empty fleet on its leader.
// The clients disconnect when ctx is done.
func NewFleet(ctx context.Context, t testing.TB, target Target, kind FleetKind) *Fleet {
	c := newCluster(t, target, 0)
	j := &job{cluster: c, member: c.leader()}
	if kind == JSONWatches {
		j.protocol = overJSON
	}
	c.must(nil, j.setUp())
	return &Fleet{ctx: ctx, job: j}
}

// Size returns the number of clients that were admitted.
func (f *Fleet) Size() int { return len(f.clients) }

// Member returns the index of the member that the clients use.
func (f *Fleet) Member() int { return f.job.member }

// Grow adds n clients, a few at a time. No refusal is retried, and the first failure ends the growth.
func (f *Fleet) Grow(n int) error {
	const atOnce = 25
	growing, stop := context.WithCancelCause(f.ctx)
	defer stop(nil)

	var started atomic.Int64
	var mu sync.Mutex
	runConcurrently(atOnce, func(int) {
		for growing.Err() == nil && started.Add(1) <= int64(n) {
			c := &fleetClient{}
			if err := c.connect(f.ctx, f.job); err != nil {
				stop(err)
				return
			}

			mu.Lock()
			f.clients = append(f.clients, c)
			mu.Unlock()
		}
	})
	return context.Cause(growing)
}

// Notify writes one event. Every client must receive it and then renew its lease, without reconnecting.
func (f *Fleet) Notify() error {
	revision, err := f.publish(smallEvent)
	if err != nil {
		return err
	}
	return f.deliver(revision)
}

// Stampede writes a large event. While the clients receive it, all agents read its key and write another one.
// Together they ask for more than the member's memory, so they must wait, but none may lose its connection.
func (f *Fleet) Stampede() error {
	revision, err := f.publish(largeEvent)
	if err != nil {
		return err
	}

	return f.all("get through the stampede", func(c *fleetClient) error {
		if err := c.attempt(func() error { return c.readAndWrite(f.ctx) }); err != nil {
			return err
		}
		return c.attempt(func() error { return c.awaitEvent(revision) })
	})
}

// Reconnect moves all clients to another member at once, where they must receive an event that they have missed.
// It requires an earlier Notify. Clients retry, as real ones do after a failover; it returns how often they did.
func (f *Fleet) Reconnect(member int) (int64, error) {
	for _, c := range f.clients {
		c.disconnect()
	}
	f.job.member = member
	missed, err := f.publish(smallEvent)
	if err != nil {
		return 0, err
	}

	retrying, cancel := context.WithTimeout(f.ctx, 2*recoveryTimeout)
	defer cancel()
	var retries atomic.Int64
	err = f.all("reconnect", func(c *fleetClient) error {
		for backoff := time.Second; ; backoff = min(2*backoff, 8*time.Second) {
			err := c.connect(f.ctx, f.job)
			if err == nil || !wait.For(retrying, backoff/2+rand.N(backoff)) {
				return err
			}
			retries.Add(1)
		}
	})
	if err != nil {
		return retries.Load(), err
	}
	return retries.Load(), f.deliver(missed)
}

// AdmitOther checks that another user can still connect to the fleet's member, and write.
func (f *Fleet) AdmitOther() error {
	c := f.job.cluster
	other := c.connect(witnessUser, f.job.member)
	return c.retry(func(ctx context.Context) error {
		_, err := other.Put(ctx, testproc.KeyPrefix, "")
		return err
	})
}

func (f *Fleet) publish(size int) (revision int64, err error) {
	c := f.job.cluster
	err = c.retry(func(ctx context.Context) error {
		resp, err := c.admins[f.job.member].Put(ctx, fleetKey, string(newValue(size)))
		if err != nil {
			return fmt.Errorf("write the event: %w", err)
		}
		revision = resp.Header.Revision
		return nil
	})
	return revision, err
}

func (f *Fleet) deliver(revision int64) error {
	err := f.all("receive the event", func(c *fleetClient) error {
		return c.attempt(func() error { return c.awaitEvent(revision) })
	})
	if err != nil {
		return err
	}
	return f.all("renew their leases", func(c *fleetClient) error { return c.attempt(c.renew) })
}

// all runs a step for all clients at once.
func (f *Fleet) all(action string, step func(*fleetClient) error) error {
	results := make([]error, len(f.clients))
	runConcurrently(len(f.clients), func(i int) { results[i] = step(f.clients[i]) })

	failures := slices.DeleteFunc(results, func(err error) bool { return err == nil })
	if len(failures) > 0 {
		return fmt.Errorf("%d of %d clients did not %s; for example: %w", len(failures), len(f.clients), action, failures[0])
	}
	return nil
}
