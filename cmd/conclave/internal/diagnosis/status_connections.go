package diagnosis

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// connections is a session that keeps a client for each endpoint, so that --watch does not log in
// again for every refresh. It is safe for concurrent use.
type connections struct {
	*session.Session
	user atomic.Value // the caller's name according to a member, which may take it from a token or a URI in the certificate

	expiringNext atomic.Pointer[memberCertificate] // only for a terminal

	// For --wait, which has new connections for each query.
	overview atomic.Pointer[conclavepb.OverviewResponse] // the latest of a cluster with a leader
	refusals atomic.Int32                                // how many endpoints have failed with isRefusal

	mu   sync.Mutex
	idle map[string]*clientv3.Client // nil after close
}

func newConnections(s *session.Session) *connections {
	return &connections{Session: s, idle: map[string]*clientv3.Client{}}
}

// call calls do with a client for endpoint, within --command-timeout. After a failure, the next
// call connects again, without gRPC's backoff.
func (c *connections) call(ctx context.Context, endpoint string, do func(context.Context, *clientv3.Client) error) (err error) {
	c.mu.Lock()
	cl := c.idle[endpoint]
	delete(c.idle, endpoint)
	c.mu.Unlock()

	var monitor *client.Monitor // of a new client
	if cl == nil {
		if cl, monitor, err = c.ConnectMonitored([]string{endpoint}); err != nil {
			return err
		}
	}

	callCtx, cancel := c.WithTimeout(ctx)
	defer cancel()
	err = do(callCtx, cl)
	if monitor != nil && grpcstatus.Code(err) == codes.Unavailable {
		if rejection := monitor.Rejection(); rejection != nil {
			err = errors.Join(rejection, err)
		}
	}
	usable := err == nil || ctx.Err() != nil || grpcstatus.Code(err) == codes.Unimplemented

	c.mu.Lock()
	defer c.mu.Unlock()
	if usable && c.idle != nil && c.idle[endpoint] == nil {
		c.idle[endpoint] = cl
	} else {
		_ = cl.Close()
	}
	return err
}

// close closes the idle clients. The others are closed when their calls return.
func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cl := range c.idle {
		_ = cl.Close()
	}
	c.idle = nil
}
