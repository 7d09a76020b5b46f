package keepalive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// cleanupTimeout is how long a canceled acquisition may take to return.
const cleanupTimeout = 5 * time.Second

// Options configure a lease.
type Options struct {
	Client  *clientv3.Client
	TTL     int64         // requested, in seconds
	Timeout time.Duration // of a grant, a revocation, or an attempt to register
}

// A Lease is kept alive until it is released or lost.
type Lease struct {
	Session *concurrency.Session // renews the lease
	ID      clientv3.LeaseID
	TTL     int64 // granted, in seconds
	timeout time.Duration
}

// Grant grants a lease and starts to renew it.
func Grant(ctx context.Context, o Options) (*Lease, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	granted, err := o.Client.Grant(ctx, o.TTL)
	if err != nil {
		return nil, err
	}
	session, err := concurrency.NewSession(o.Client, concurrency.WithLease(granted.ID), concurrency.WithTTL(int(granted.TTL)))
	if err != nil {
		return nil, err
	}
	return &Lease{Session: session, ID: granted.ID, TTL: granted.TTL, timeout: o.Timeout}, nil
}

// Lost is closed when the lease is revoked, or could not be renewed for so long that it may have
// expired.
func (l *Lease) Lost() <-chan struct{} { return l.Session.Done() }

// IsLost reports whether Lost is closed.
func (l *Lease) IsLost() bool {
	return wait.IsClosed(l.Lost())
}

// Release revokes the lease, which deletes its keys. It returns rpctypes.ErrLeaseNotFound if the
// lease was already lost.
func (l *Lease) Release() error {
	l.Session.Orphan()
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	_, err := l.Session.Client().Revoke(ctx, l.ID)
	if err == nil || errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return err
	}
	return fmt.Errorf("failed to revoke lease %016x, which will expire within %ds: %w", l.ID, l.TTL, err)
}

// Await calls acquire, and cancels it at the first signal or when the lease is lost. It then returns
// context.Canceled or expired, respectively. If acquire does not return, Await abandons it at the
// second signal or after cleanupTimeout. It also returns expired if [Lease.Acquire] lost its key.
func (l *Lease) Await(signals <-chan os.Signal, expired error, acquire func(context.Context) error) error {
	ctx, cancel := context.WithCancel(l.Session.Ctx())
	defer cancel()

	done := make(chan error, 1)
	go func() { done <- acquire(ctx) }()

	var cause error
	select {
	case err := <-done:
		if errors.Is(err, errKeyDeleted) || (err != nil && l.IsLost()) {
			return expired
		}
		return err
	case <-signals:
		cancel()
		cause = ctx.Err()
	case <-l.Lost():
		cause = expired
	}

	select {
	case <-done: //nolint:errcheck // canceled: cause is the result
	case <-signals:
	case <-time.After(cleanupTimeout):
	}
	return cause
}
