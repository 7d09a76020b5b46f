//go:build linux

package conditions

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	requestInterval = 200 * ms
	requestTimeout  = 5 * time.Second
	smallSize       = 256

	largeInterval = time.Second // at least; one large put runs at a time
	largeTimeout  = 10 * time.Second
	largeSize     = 1_000_000

	keyPrefix = "key/"
)

var leaseTTLs = []int64{5, 10, 15}

// A load is the clients of one cluster.
type load struct {
	t       *testing.T
	clients []*clientv3.Client
	small   []*series
	large   series

	sendCtx  context.Context // requests start until it is canceled
	cancel   context.CancelFunc
	requests sync.WaitGroup

	lastKey      atomic.Int64
	mu           sync.Mutex
	acknowledged map[string]write // by key
}

type write struct {
	revision int64
	digest   [sha256.Size]byte
}

// newLoad creates a client for each member. The client of a member that will be stopped can fail over.
func newLoad(c *cluster, stopped target) *load {
	l := &load{t: c.t, acknowledged: map[string]write{}}
	for _, m := range c.members {
		if slices.Contains(c.selected(stopped), m) {
			l.clients = append(l.clients, c.newClient(c.members...))
		} else {
			l.clients = append(l.clients, m.client)
		}
	}

	l.sendCtx, l.cancel = context.WithCancel(c.t.Context())
	c.t.Cleanup(l.stop)
	return l
}

// stop waits for the requests in progress.
func (l *load) stop() {
	l.cancel()
	l.requests.Wait()
}

func (l *load) startSmallRequests() {
	for i, client := range l.clients {
		l.repeat(fmt.Sprint("puts of client ", i+1), func() error { return l.put(client, smallSize, requestTimeout) })
		l.repeat(fmt.Sprint("gets of client ", i+1), func() error { return get(l.t.Context(), client) })
	}
}

// repeat does not wait for earlier requests, so that a slow system gets as many as a fast one.
func (l *load) repeat(name string, request func() error) {
	// Spread the series, two for each member, evenly over one interval.
	offset := time.Duration(len(l.small)) * requestInterval / (2 * clusterSize)
	s := &series{name: name}
	l.small = append(l.small, s)

	l.requests.Go(func() {
		time.Sleep(offset)
		for range wait.Every(l.sendCtx, requestInterval) {
			l.requests.Go(func() { s.record(request) })
		}
	})
}

// startLargePuts uses the clients in turn.
func (l *load) startLargePuts() {
	l.large.name = "large puts"
	l.requests.Go(func() {
		for i := 0; l.sendCtx.Err() == nil; i++ {
			next := time.Now().Add(largeInterval)
			client := l.clients[i%len(l.clients)]
			l.large.record(func() error { return l.put(client, largeSize, largeTimeout) })
			wait.For(l.sendCtx, time.Until(next))
		}
	})
}

// put writes an incompressible value to a new key.
func (l *load) put(client *clientv3.Client, size int, timeout time.Duration) error {
	key := fmt.Sprint(keyPrefix, l.lastKey.Add(1))
	value := make([]byte, size)
	rand.Read(value)

	ctx, cancel := context.WithTimeout(l.t.Context(), timeout)
	defer cancel()
	resp, err := client.Put(ctx, key, string(value))
	if err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[key] = write{resp.Header.Revision, sha256.Sum256(value)}
	return nil
}

func get(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := client.Get(ctx, "absent")
	return err
}

// verify requires that a member has each acknowledged write, with its revision and value.
func (l *load) verify(m *member) {
	var resp *clientv3.GetResponse
	testkit.UntilNoError(l.t, time.Minute, "the keys of "+m.Name, func() (err error) {
		ctx, cancel := context.WithTimeout(l.t.Context(), largeTimeout)
		defer cancel()
		resp, err = m.client.Get(ctx, keyPrefix, clientv3.WithPrefix())
		return err
	})

	stored := map[string]write{}
	for _, kv := range resp.Kvs {
		stored[string(kv.Key)] = write{kv.ModRevision, sha256.Sum256(kv.Value)}
	}
	for key, want := range l.acknowledged {
		if got := stored[key]; got != want {
			l.t.Fatalf("%s has lost or changed %s: acknowledged at revision %d, stored at %d", m.Name, key, want.revision, got.revision)
		}
	}
}

// A session is a lease that a client keeps alive.
type session struct {
	client   *clientv3.Client
	id       clientv3.LeaseID
	renewals <-chan *clientv3.LeaseKeepAliveResponse // the client drops responses while it is full
}

func (l *load) startSessions() (sessions []session) {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()

	for _, client := range l.clients {
		for _, ttl := range leaseTTLs {
			lease, err := client.Grant(ctx, ttl)
			testkit.Must(l.t, err)
			renewals, err := client.KeepAlive(l.t.Context(), lease.ID)
			testkit.Must(l.t, err)
			sessions = append(sessions, session{client, lease.ID, renewals})
		}
	}

	// Until the first renewal, the client applies a timeout of its own instead of the TTL.
	for _, s := range sessions {
		if <-s.renewals == nil {
			l.t.Fatal("a lease was lost before the row started")
		}
	}
	return sessions
}

// lost reports whether the client has given up the lease, or the lease has expired.
func (s session) lost(t *testing.T) bool {
	if s.abandoned() {
		return true
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	resp, err := s.client.TimeToLive(ctx, s.id)
	testkit.Must(t, err)
	return resp.TTL < 0
}

func (s session) abandoned() bool {
	for {
		select {
		case _, open := <-s.renewals:
			if !open {
				return true
			}
		default:
			return false
		}
	}
}
