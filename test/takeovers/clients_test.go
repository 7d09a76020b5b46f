//go:build interop

package takeovers_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Each member receives up to 100 plain writes, 5 expiring leases and one lasting lease per second.
const (
	writersPerMember = 2
	writePause       = 20 * time.Millisecond
	expiringPause    = 200 * time.Millisecond
	longLeasePause   = time.Second

	expiringPrefix = "expiring/"
	expiringTTL    = 2 // etcd's minimum, with its default timing
	longLeaseTTL   = 3600
)

// clients keep a cluster busy, and record what it has acknowledged.
type clients struct {
	plain, expiring, longLived *testproc.Load
	longLeases                 sync.Map // the set of their IDs
}

// startClients returns when leases are expiring and the writers are at full speed.
func (c *cluster) startClients() *clients {
	load := &clients{}
	load.expiring = c.startLoad(expiringPause, 1, putExpiring)
	load.longLived = c.startLoad(longLeasePause, 1, load.putWithLongLease)
	load.expiring.AwaitWrite(c.t, stepTimeout)
	c.awaitExpiry(expiringPrefix + load.expiring.Acknowledged()[0].Key)

	// The writers use the most CPU, so they start last.
	load.plain = c.startLoad(writePause, writersPerMember, put)
	load.plain.AwaitWrites(c.t, stepTimeout, 150)
	return load
}

func (load *clients) stop() {
	load.plain.Stop()
	load.expiring.Stop()
	load.longLived.Stop()
}

type putFunc func(ctx context.Context, client *clientv3.Client, key string) (*clientv3.PutResponse, error)

func (c *cluster) startLoad(pause time.Duration, perMember int, write putFunc) *testproc.Load {
	var writers []testproc.Writer
	for _, m := range c.members {
		for range perMember {
			writers = append(writers, func(ctx context.Context, key string) (int64, error) {
				ctx, cancel := context.WithTimeout(ctx, requestTimeout)
				defer cancel()
				resp, err := write(ctx, m.client, key)
				if err != nil {
					return 0, err
				}
				return resp.Header.Revision, nil
			})
		}
	}
	load := testproc.StartLoad(pause, writers...)
	c.t.Cleanup(load.Stop)
	return load
}

func put(ctx context.Context, client *clientv3.Client, key string) (*clientv3.PutResponse, error) {
	return client.Put(ctx, key, key)
}

func putExpiring(ctx context.Context, client *clientv3.Client, key string) (*clientv3.PutResponse, error) {
	lease, err := client.Grant(ctx, expiringTTL)
	if err != nil {
		return nil, err
	}
	return client.Put(ctx, expiringPrefix+key, key, clientv3.WithLease(lease.ID))
}

func (load *clients) putWithLongLease(ctx context.Context, client *clientv3.Client, key string) (*clientv3.PutResponse, error) {
	lease, err := client.Grant(ctx, longLeaseTTL)
	if err != nil {
		return nil, err
	}
	load.longLeases.Store(lease.ID, true)
	return client.Put(ctx, key, key, clientv3.WithLease(lease.ID))
}

// awaitExpiry waits until no key has the prefix.
func (c *cluster) awaitExpiry(prefix string) {
	m := c.members[0]
	c.retry(m, "to expire "+prefix, func(ctx context.Context) error {
		resp, err := m.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count > 0 {
			return fmt.Errorf("%d keys remain", resp.Count)
		}
		return err
	})
}

// verify checks that every member has all that the stopped clients have written.
func (c *cluster) verify(load *clients) {
	writes := append(load.plain.Acknowledged(), load.longLived.Acknowledged()...)
	for _, m := range c.members {
		c.retry(m, "to accept a write", m.write)
		revision := writes.Verify(c.t, m.proc.Name, m.client)
		c.verifyHistory(m, load.expiring.Acknowledged(), revision)
		c.verifyLeases(m, load)
	}
}

// verifyHistory looks for the writes of expiring keys in the events up to a revision.
func (c *cluster) verifyHistory(m *member, writes testproc.Writes, revision int64) {
	ctx, cancel := context.WithTimeout(c.t.Context(), stepTimeout)
	defer cancel()

	keyAt := map[int64]string{}
	for resp := range m.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		testkit.Must(c.t, resp.Err())
		for _, event := range resp.Events {
			keyAt[event.Kv.ModRevision] = string(event.Kv.Key)
		}
		if keyAt[revision] != "" {
			break
		}
	}

	for _, w := range writes {
		if got := strings.TrimPrefix(keyAt[w.Revision], expiringPrefix); got != w.Key {
			c.t.Errorf("%s: revision %d changed %q, but was acknowledged for %q", m.proc.Name, w.Revision, got, w.Key)
		}
	}
}

func (c *cluster) verifyLeases(m *member, load *clients) {
	found := map[clientv3.LeaseID]bool{}
	c.retry(m, "to list its leases", func(ctx context.Context) error {
		resp, err := m.client.Leases(ctx)
		if err != nil {
			return err
		}
		for _, lease := range resp.Leases {
			found[lease.ID] = true
		}
		return nil
	})

	for id := range load.longLeases.Range {
		if !found[id.(clientv3.LeaseID)] {
			c.t.Errorf("%s: lease %x is lost", m.proc.Name, id)
		}
	}
}
