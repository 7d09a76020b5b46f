//go:build linux

package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	// fullRate and lowestRate are requests per second of all clients together.
	fullRate   = 600
	lowestRate = 20

	longPrefix  = "long/"
	leasePrefix = "lease/"
	ownerKey    = "owner"
)

func init() {
	// etcd's 200 ms end most requests before an election does. With this, many span two terms.
	traffic.RequestTimeout = time.Second
}

// A profile is one of etcd's mixes of requests.
type profile struct {
	name    string
	traffic traffic.Traffic
	values  float64 // the number of values that it puts, per operation
	key     string  // a key that its clients read and watch
}

var profiles = []profile{
	{"EtcdPutDeleteLease", traffic.EtcdPutDeleteLease, 0.5, "key0"},
	{"Kubernetes", traffic.Kubernetes, 0.7, "/registry/pods/default/long"},
	{"EtcdPut", traffic.EtcdPut, 0.55, "key0"},
	{"KubernetesCreateDelete", traffic.KubernetesCreateDelete, 0.4, "/registry/pods/default/long"},
	{"EtcdDelete", traffic.EtcdDelete, 0.5, "key0"},
}

// restartingTraffic restarts etcd's compaction loop when it panics. That loop picks a random revision
// between its last one and the status of one member, and assumes that this range is never empty.
// It is while that member catches up after it was replaced or lost power.
type restartingTraffic struct{ traffic.Traffic }

func (s restartingTraffic) RunCompactLoop(ctx context.Context, c *client.RecordingClient, p traffic.RunCompactLoopParam) {
	defer func() {
		if r := recover(); r == "invalid argument to Int63n" {
			s.RunCompactLoop(ctx, c, p)
		} else if r != nil {
			panic(r)
		}
	}()
	s.Traffic.RunCompactLoop(ctx, c, p)
}

// A pacer bounds the size of a history, however long the fault takes. It measures progress by the
// number of unique values that the clients have taken from it.
type pacer struct {
	identity.Provider
	limiter *rate.Limiter
	budget  float64 // values in a round
	values  atomic.Int64
}

func (p *pacer) NewRequestID() int {
	p.values.Add(1)
	return p.Provider.NewRequestID()
}

// spent returns the share of the budget that is used.
func (p *pacer) spent() float64 { return float64(p.values.Load()) / p.budget }

// runUntil runs the traffic at the full rate until a share of the budget is used.
func (p *pacer) runUntil(ctx context.Context, share float64) error {
	p.limiter.SetLimit(fullRate)
	for last := p.values.Load(); p.spent() < share; last = p.values.Load() {
		if err := poll(ctx, 10*time.Millisecond, func(context.Context) error {
			if p.values.Load() == last {
				return fmt.Errorf("the traffic stalled after %d values", last)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// throttleDuring runs f, and meanwhile slows the traffic as it approaches a share of the budget.
func (p *pacer) throttleDuring(share float64, f func()) {
	done := make(chan struct{})
	start := p.spent()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(done)

	wg.Go(func() {
		for sleep(done, 50*time.Millisecond) {
			remainingShare := (share - p.spent()) / max(share-start, 0.01)
			p.limiter.SetLimit(rate.Limit(max(fullRate*remainingShare, lowestRate)))
		}
	})
	f()
}

// sleep waits for d, and reports false if done is closed first.
func sleep(done <-chan struct{}, d time.Duration) bool {
	select {
	case <-done:
		return false
	case <-time.After(d):
		return true
	}
}

// poll calls f until it succeeds, for at most a minute. Each call has five seconds.
func poll(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	for deadline := time.Now().Add(time.Minute); ; {
		callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := f(callCtx)
		cancel()
		if err == nil || time.Now().After(deadline) || !sleep(ctx.Done(), interval) {
			return err
		}
	}
}

// repeat calls step at the shared rate until the traffic finishes. As in etcd's traffic, a client
// whose request failed only reads until it succeeds: each unknown outcome widens the search.
func repeat(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam, step func(context.Context) error) {
	var err error
	for p.QPSLimiter.Wait(ctx) == nil {
		select {
		case <-p.Finish:
			return
		default:
		}

		stepCtx, cancel := context.WithTimeout(ctx, traffic.RequestTimeout)
		if err == nil {
			err = step(stepCtx)
		} else {
			_, err = c.Get(stepCtx, leasePrefix, clientv3.WithPrefix())
		}
		cancel()
	}
}

// longValues puts values that --compress-values compresses, and reads them at the current and at
// earlier revisions. A round has enough of them to build a dictionary. They are not in transactions,
// because etcd's client records those values in a form that its model does not match.
func longValues(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam, sharedKey string) {
	var written []int64 // revisions
	repeat(ctx, c, p, func(ctx context.Context) error {
		key := longPrefix + strconv.Itoa(rand.IntN(4))
		roll := rand.IntN(10)
		switch {
		case roll < 2:
			_, err := c.Get(ctx, longPrefix, clientv3.WithPrefix())
			return err
		case roll < 4 && len(written) > 0:
			_, err := c.Get(ctx, key, clientv3.WithRev(written[max(len(written)-1-rand.IntN(4), 0)]))
			return err
		case roll == 4:
			key = sharedKey
		}

		resp, err := c.Put(ctx, key, longValue(p.IDs.NewRequestID()))
		if err == nil {
			written = append(written, resp.Header.Revision)
		}
		return err
	})
}

// longValue returns a unique, compressible value of 256 bytes to 12 KiB.
func longValue(id int) string {
	var b strings.Builder
	for size := 256 + rand.IntN(12<<10-256); b.Len() < size; {
		fmt.Fprintf(&b, `{"request":%d,"offset":%d,"phase":"Running","ready":true},`, id, b.Len())
	}
	return b.String()
}

// checkOwnership puts a key through one member, and then compares it through all, in transactions without reads.
// The validators take those for linearizable.
func checkOwnership(ctx context.Context, members []*client.RecordingClient, p traffic.RunTrafficLoopParam) {
	var requests int
	var revision int64
	repeat(ctx, members[0], p, func(ctx context.Context) error {
		member := members[requests%len(members)]
		isPut := requests%(len(members)+1) == 0
		requests++

		if isPut {
			resp, err := member.Put(ctx, ownerKey, strconv.Itoa(p.IDs.NewRequestID()))
			if err == nil {
				revision = resp.Header.Revision
			}
			return err
		}
		_, err := member.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(ownerKey), "=", revision)).Commit()
		return err
	})
}

// largeValues puts a few values of 100 KB to 1 MB, which occupy a poor link while small messages follow.
func largeValues(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam) {
	const puts = 12
	for i := 0; i < puts && ctx.Err() == nil && sleep(p.Finish, time.Second); i++ {
		value := make([]byte, 100_000+rand.IntN(900_000))
		for j := range value {
			value[j] = '0' + rand.N[byte](64)
		}

		putCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		c.Put(putCtx, "large", string(value)) // the history has the outcome
		cancel()
	}
}

// shortLeases grants leases with the lowest TTL, attaches keys, and reads them while they expire.
type shortLeases struct {
	base         time.Time
	maxKeys      int         // per lease
	stopGranting atomic.Bool // grant no more

	notBefore map[int64]time.Duration // by lease: the earliest time at which it may expire
}

func (s *shortLeases) run(ctx context.Context, c *client.RecordingClient, p traffic.RunTrafficLoopParam) {
	var lease int64
	var keys int // still to attach
	var granted time.Duration

	repeat(ctx, c, p, func(ctx context.Context) (err error) {
		switch now := time.Since(s.base); {
		case keys > 0:
			keys--
			id := strconv.Itoa(p.IDs.NewRequestID())
			_, err = c.PutWithLease(ctx, leasePrefix+id, id, lease)
		case lease == 0 || (now-granted > 400*time.Millisecond && !s.stopGranting.Load()):
			var resp *clientv3.LeaseGrantResponse
			if resp, err = c.LeaseGrant(ctx, 1); err == nil {
				lease = int64(resp.ID)
				keys = 1 + rand.IntN(s.maxKeys)
				granted = now
				s.notBefore[lease] = now + time.Duration(resp.TTL)*time.Second
			}
		default:
			_, err = c.Get(ctx, leasePrefix, clientv3.WithPrefix())
		}
		return err
	})
}

// awaitExpiry waits until the keys of all short leases are deleted.
func awaitExpiry(ctx context.Context, c *client.RecordingClient) error {
	return poll(ctx, 50*time.Millisecond, func(ctx context.Context) error {
		resp, err := c.Get(ctx, leasePrefix, clientv3.WithPrefix())
		if err == nil && len(resp.Kvs) > 0 {
			err = fmt.Errorf("lease %x has not expired a minute after the traffic ended", resp.Kvs[0].Lease)
		}
		return err
	})
}

// watchEverything watches all keys on one member until ctx ends, and stores the last revision of
// which it received an event. It replaces etcd's CollectClusterWatchEvents, which never returns if
// an event is missing at the end.
func watchEverything(ctx context.Context, c *client.RecordingClient, seen *atomic.Int64) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for sleep(ctx.Done(), 100*time.Millisecond) {
			c.RequestProgress(ctx) // a request that fails only means one notification less
		}
	})

	// An empty store is at revision 1, so the first event has revision 2.
	for next := int64(2); ; {
		for resp := range c.Watch(ctx, "", next, true, true, true) {
			next = max(next, resp.CompactRevision)
			for _, e := range resp.Events {
				next = e.Kv.ModRevision + 1
				seen.Store(e.Kv.ModRevision)
			}
		}
		if !sleep(ctx.Done(), 10*time.Millisecond) {
			return
		}
	}
}

// compareHashes requires the same HashKV at a revision from all members.
func compareHashes(ctx context.Context, endpoints []string, revision int64) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()

	return poll(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		var hashes []string
		for _, endpoint := range endpoints {
			resp, err := c.HashKV(ctx, endpoint, revision)
			if err != nil {
				return err
			}
			hashes = append(hashes, fmt.Sprintf("%08x from revision %d", resp.Hash, resp.CompactRevision))
		}

		if len(slices.Compact(slices.Clone(hashes))) > 1 {
			return errors.New("the members' hashes differ: " + strings.Join(hashes, ", "))
		}
		return nil
	})
}
