//go:build linux

package rig

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-kv/conclave/test/testproc"
)

// Endpoints returns one plaintext host:port for each member. A relay adds TLS with root's
// certificate. An endpoint keeps working when its member is restarted, upgraded or replaced, and
// when the CA is rotated.
func (c *Cluster) Endpoints() []string { return slices.Clone(c.endpoints) }

// Client returns a client with a new certificate for the user, which is renewed when the CA is
// rotated. It uses only the member behind one endpoint, or all members if member is -1.
func (c *Cluster) Client(t testing.TB, user string, member int) *clientv3.Client {
	t.Helper()
	id := &identity{user: user}
	endpoints := c.Endpoints()
	if member >= 0 {
		endpoints = endpoints[member : member+1]
	}
	if _, err := c.trust.config(id); err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, endpoint string) (net.Conn, error) {
		slot := slices.Index(c.endpoints, endpoint)
		if slot < 0 {
			return nil, fmt.Errorf("%s is not an endpoint of this cluster", endpoint)
		}
		return c.dial(ctx, c.members()[slot], id)
	}
	return testproc.NewClient(t, clientv3.Config{Endpoints: endpoints}, grpc.WithContextDialer(dial))
}

const redialEvery = 50 * time.Millisecond

// connect returns a connection that neither retries requests nor fails over.
func (c *Cluster) connect(m *member, id *identity) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+m.ClientAddr(), testproc.ReconnectQuickly,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the dialer adds TLS
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return c.dial(ctx, m, id) }))
}

func (c *Cluster) dial(ctx context.Context, m *member, id *identity) (net.Conn, error) {
	config, err := c.trust.config(id)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", m.ClientAddr())
}

// forward opens the endpoint of a slot. While its member is down, a new connection waits. If it were
// refused, gRPC's backoff would keep the client away for seconds after the restart.
func (c *Cluster) forward(slot int) (string, error) {
	return c.relays.listen(func(ctx context.Context, _ net.Conn) (net.Conn, gate, error) {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		for {
			conn, err := c.dial(ctx, c.members()[slot], &c.root)
			if err == nil || sleep(ctx, redialEvery) != nil {
				return conn, nil, err
			}
		}
	})
}
