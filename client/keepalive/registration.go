package keepalive

import (
	"context"
	"fmt"
	"io"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const retryDelay = time.Second

// A Registration keeps a key attached to a lease. It is not safe for concurrent use.
type Registration struct {
	Options
	Key, Value string
	Replace    bool      // the first registration overwrites an existing key
	Stderr     io.Writer // for warnings

	lease *Lease // the latest one; nil before the first
	rev   int64  // up to which the key is known to be attached to it
}

// Lease returns the lease of the latest successful registration. The caller releases it.
func (r *Registration) Lease() *Lease { return r.lease }

// String describes the latest successful registration.
func (r *Registration) String() string {
	return fmt.Sprintf("%s registered under lease %016x with TTL(%ds)", r.Key, r.lease.ID, r.lease.TTL)
}

// keyExistsError reports that another client owns the key.
type keyExistsError struct {
	key   string
	lease int64
}

func (e *keyExistsError) Error() string {
	owner := "without a lease"
	if e.lease != int64(clientv3.NoLease) {
		owner = fmt.Sprintf("under lease %016x", e.lease)
	}
	return fmt.Sprintf("key %q already exists, %s: choose another key, or overwrite it with --replace", e.key, owner)
}

// Register puts the key with a new lease. If another client owns the key, it fails without changing
// the key or leaving a lease.
func (r *Registration) Register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	modRevision, err := r.writableRevision(ctx)
	if err != nil {
		return err
	}
	lease, err := Grant(context.WithoutCancel(ctx), r.Options) // a canceled grant could leak its lease
	if err != nil {
		return err
	}

	// The comparison detects a concurrent registration.
	resp, err := r.Client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(r.Key), "=", modRevision)).
		Then(clientv3.OpPut(r.Key, r.Value, clientv3.WithLease(lease.ID))).
		Else(clientv3.OpGet(r.Key)).Commit()
	if err != nil {
		if releaseErr := lease.Release(); releaseErr != nil {
			err = fmt.Errorf("%w; %w", err, releaseErr)
		}
		return err
	}

	if !resp.Succeeded {
		exists := &keyExistsError{key: r.Key}
		for _, kv := range resp.Responses[0].GetResponseRange().GetKvs() {
			exists.lease = kv.GetLease()
		}
		if err := lease.Release(); err != nil {
			return err
		}
		return exists
	}

	r.lease = lease
	r.rev = resp.Header.Revision
	r.Replace = false // later registrations must not overwrite another client's key
	return nil
}

// writableRevision returns the revision at which the key may be replaced, or 0 if it does not exist.
// It fails if another client owns the key.
func (r *Registration) writableRevision(ctx context.Context) (int64, error) {
	resp, err := r.Client.Get(ctx, r.Key)
	if err != nil || len(resp.Kvs) == 0 {
		return 0, err
	}
	kv := resp.Kvs[0]
	// A lease that could not be renewed, and its key, may still exist when the cluster recovers.
	if !r.owns(kv) && !r.Replace {
		return 0, &keyExistsError{key: r.Key, lease: kv.Lease}
	}
	return kv.ModRevision, nil
}

// Maintain registers the key again whenever it or its lease is lost, until ctx is done.
func (r *Registration) Maintain(ctx context.Context) {
	for {
		loss := r.awaitLoss(ctx)
		if loss == "" {
			return
		}
		fmt.Fprintf(r.Stderr, "Warning: the registration of %s was %s (lease %016x); registering it again\n", r.Key, loss, r.lease.ID)
		if !r.lease.IsLost() {
			_ = r.lease.Release() // otherwise it expires; no key is attached to it
		}
		if !r.RegisterWithRetry(ctx) {
			return
		}
		fmt.Fprintln(r.Stderr, r)
	}
}

// The ways in which a registration is lost, as printed in the warning.
const (
	wasLost  = "lost"
	wasTaken = "taken over"
)

// awaitLoss waits until the registration is lost, and returns how. It returns "" when ctx is done.
func (r *Registration) awaitLoss(ctx context.Context) string {
	watchCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Without a connection, Watch and Get block until they are canceled.
	defer context.AfterFunc(r.lease.Session.Ctx(), cancel)()

	changes := r.Client.Watch(watchCtx, r.Key, clientv3.WithRev(r.rev+1))
	for {
		select {
		case <-r.lease.Lost():
			return wasLost
		case <-ctx.Done():
			return ""
		case resp, open := <-changes:
			if loss := r.lossIn(resp.Events); loss != "" {
				return loss
			}
			if open && resp.Err() == nil {
				continue
			}

			// The watch was canceled, for example by a compaction while the cluster was unreachable.
			if !wait.For(watchCtx, retryDelay) {
				continue // one of the other cases applies
			}
			if current, err := r.Client.Get(watchCtx, r.Key); err == nil {
				r.rev = current.Header.Revision
				if len(current.Kvs) == 0 {
					return wasLost
				}
				if !r.owns(current.Kvs[0]) {
					return wasTaken
				}
			}
			changes = r.Client.Watch(watchCtx, r.Key, clientv3.WithRev(r.rev+1))
		}
	}
}

// lossIn returns how events ended the registration, or "" if they did not.
func (r *Registration) lossIn(events []*clientv3.Event) string {
	if len(events) == 0 {
		return ""
	}
	switch last := events[len(events)-1]; {
	case last.Type == clientv3.EventTypeDelete:
		return wasLost
	case !r.owns(last.Kv):
		return wasTaken
	}
	return ""
}

func (r *Registration) owns(kv *mvccpb.KeyValue) bool {
	return r.lease != nil && kv.Lease == int64(r.lease.ID)
}

// RegisterWithRetry retries until the key is registered or ctx is done, and reports whether it is
// registered. It prints the first failure.
func (r *Registration) RegisterWithRetry(ctx context.Context) bool {
	for warned := false; ; {
		err := r.Register(ctx)
		if err == nil {
			return true
		}
		if !warned && ctx.Err() == nil {
			fmt.Fprintf(r.Stderr, "Warning: cannot register %s yet: %v\n", r.Key, err)
			warned = true
		}
		if !wait.For(ctx, retryDelay) {
			return false
		}
	}
}
