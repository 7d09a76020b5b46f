package adoption

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// requestTimeout is the time after which a client retries.
const requestTimeout = 2 * time.Second

// credentials are a client's TLS settings, or nil for plaintext.
type credentials = *clientv3.SecureConfig

func (c *cluster) oldCredentials(user string) credentials {
	switch c.oldTransport {
	case autoTLS:
		return &clientv3.SecureConfig{InsecureSkipVerify: true}
	case ownCertificates:
		file := c.path("old/" + user)
		return &clientv3.SecureConfig{Cacert: c.path("old/ca.crt"), Cert: file + ".crt", Key: file + ".key"}
	}
	return nil
}

// newCredentials returns the files of "cert issue USER --out USER".
func (c *cluster) newCredentials(user string) credentials {
	file := c.path(user + "/" + user)
	return &clientv3.SecureConfig{Cacert: c.path(user + "/ca.pem"), Cert: file + ".pem", Key: file + "-key.pem"}
}

// credentials returns what a user has at this point of the adoption.
func (c *cluster) credentials(user string) credentials {
	if c.clientsMigrated {
		return c.newCredentials(user)
	}
	return c.oldCredentials(user)
}

func endpoints(creds credentials, hosts ...*host) (urls []string) {
	scheme := "https"
	if creds == nil {
		scheme = "http"
	}
	for _, h := range hosts {
		urls = append(urls, h.clientURL(scheme))
	}
	return urls
}

func (c *cluster) connect(creds credentials, hosts ...*host) *clientv3.Client {
	c.t.Helper()
	spec := clientv3.ConfigSpec{Endpoints: endpoints(creds, hosts...), Secure: creds}
	config, err := clientv3.NewClientConfig(&spec, zap.NewNop())
	testkit.Must(c.t, err)
	config.Logger = zap.NewNop()
	config.DialOptions = []grpc.DialOption{testproc.ReconnectQuickly}
	client, err := clientv3.New(*config)
	testkit.Must(c.t, err)
	return client
}

type request func(context.Context, *clientv3.Client) error

func get(ctx context.Context, client *clientv3.Client) error {
	_, err := client.Get(ctx, testproc.KeyPrefix)
	return err
}

// call sends a request on a new connection.
func (c *cluster) call(creds credentials, h *host, send request) error {
	client := c.connect(creds, h)
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), requestTimeout)
	defer cancel()
	return send(ctx, client)
}

// await repeats a request to each host until it succeeds there.
func (c *cluster) await(description string, creds credentials, send request) {
	c.t.Helper()
	for _, h := range c.hosts {
		h.process.Await(timeout, description, func() error { return c.call(creds, h, send) })
	}
}

// expectRejected checks that a host that serves other clients does not serve this one.
func (c *cluster) expectRejected(clientName string, creds credentials) {
	c.t.Helper()
	c.awaitServing(c.hosts[0])
	if c.call(creds, c.hosts[0], get) == nil {
		c.t.Errorf("%s can still read", clientName)
	}
}

// traffic is an application with one writer that retries, and one watch.
type traffic struct {
	*testproc.Load
	client   atomic.Pointer[clientv3.Client]
	watching sync.WaitGroup

	mu       sync.Mutex
	events   map[int64]string // the keys that the watch has delivered, by revision
	revision int64            // of the last event
}

func (c *cluster) startTraffic() {
	tr := &traffic{events: map[int64]string{}}
	c.traffic = tr
	c.reconnectTraffic()
	tr.Load = testproc.StartLoad(50*time.Millisecond, func(ctx context.Context, key string) (int64, error) {
		return testproc.Put(tr.client.Load(), requestTimeout)(ctx, key)
	})
	c.t.Cleanup(tr.stop)
	tr.AwaitWrite(c.t, timeout)
}

func (tr *traffic) stop() {
	tr.Stop()
	tr.client.Load().Close()
	tr.watching.Wait()
}

// reconnectTraffic gives the application its current credentials. Only then does it create its watch again.
func (c *cluster) reconnectTraffic() {
	tr := c.traffic
	client := c.connect(c.credentials("app"), c.hosts...)
	if old := tr.client.Swap(client); old != nil {
		old.Close()
		tr.watching.Wait()
	}

	tr.watching.Go(func() {
		ctx := clientv3.WithRequireLeader(client.Ctx())
		watch := client.Watch(ctx, testproc.KeyPrefix, clientv3.WithPrefix(), clientv3.WithRev(tr.revision+1))
		for response := range watch {
			tr.mu.Lock()
			for _, event := range response.Events {
				if event.Kv.ModRevision <= tr.revision {
					c.t.Errorf("the watch delivered revision %d after %d", event.Kv.ModRevision, tr.revision)
				}
				tr.revision = event.Kv.ModRevision
				tr.events[tr.revision] = string(event.Kv.Key)
			}
			tr.mu.Unlock()
		}
	})
}

// checkTraffic verifies that the writer still succeeds, and that the watch and every host have all of its writes.
func (c *cluster) checkTraffic() {
	c.t.Helper()
	tr := c.traffic
	tr.AwaitWrite(c.t, timeout)
	writes := tr.Acknowledged()

	testkit.UntilNoError(c.t, timeout, "the watch", func() error {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		for _, w := range writes {
			if tr.events[w.Revision] != w.Key {
				return fmt.Errorf("it is at revision %d, and lacks %s of revision %d", tr.revision, w.Key, w.Revision)
			}
		}
		return nil
	})

	for _, h := range c.hosts {
		c.awaitServing(h)
		client := c.connect(c.credentials("app"), h)
		writes.Verify(c.t, h.name, client)
		client.Close()
	}
}

// checkWriteGaps verifies that the writer has never waited five seconds for an acknowledgment.
func (c *cluster) checkWriteGaps() {
	c.t.Helper()
	writes := c.traffic.Acknowledged()
	var longest time.Duration
	for i, w := range writes[1:] {
		waited := w.Ended.Sub(writes[i].Ended)
		if waited >= 5*time.Second {
			c.t.Errorf("the writer waited %v, until %v", waited, w.Ended)
		}
		longest = max(longest, waited)
	}
	c.t.Logf("%d writes, %d retries, longest wait %v", len(writes), len(c.traffic.Failures()), longest)
}
