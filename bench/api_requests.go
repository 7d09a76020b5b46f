package main

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// caller is one client of a row of bench api.
type caller struct {
	*worker
	k       *apiCluster
	seq     int // number of the request within the row
	watches []clientv3.WatchChan
	http    http.Transport
}

func (c *caller) close() {
	c.http.CloseIdleConnections()
	if c.lease != nil {
		c.lease.close()
	}
}

// loadAction sends a request of a load, for a random key.
func loadAction(op string) action {
	return func(c *caller, ctx context.Context) error {
		c.op = op
		return c.request(ctx, c.random.IntN(c.spec.Keys))
	}
}

func get(key string, options ...clientv3.OpOption) action {
	return func(c *caller, ctx context.Context) error { return errorOf(c.client.Get(ctx, key, options...)) }
}

// deleteKeys deletes the next n keys with each request.
func deleteKeys(first, n int) action {
	return func(c *caller, ctx context.Context) error {
		from := first + c.seq*n
		return errorOf(c.client.Delete(ctx, keyName(from), clientv3.WithRange(keyName(from+n))))
	}
}

func (c *caller) update(ctx context.Context) error  { return c.txn(ctx, keyName(c.number)) }
func (c *caller) putMany(ctx context.Context) error { return c.bulk(ctx, c.seq*bulkPuts) }

// openWatches opens n watches of one key.
func openWatches(n int) action {
	return func(c *caller, ctx context.Context) error {
		for range n {
			c.watches = append(c.watches, c.client.Watch(ctx, keyName(0)))
		}
		return nil
	}
}

// receive waits for n events, or for any response if n is 0.
func receive(watch clientv3.WatchChan, n int) error {
	for resp := range watch {
		if n -= len(resp.Events); n <= 0 || resp.Err() != nil {
			return resp.Err()
		}
	}
	return errors.New("the watch was canceled")
}

func (c *caller) notify(ctx context.Context) error {
	err := errorOf(c.client.Put(ctx, keyName(0), c.value))
	for i := 0; i < len(c.watches) && err == nil; i++ {
		err = receive(c.watches[i], 1)
	}
	return err
}

func (c *caller) createWatch(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return receive(c.client.Watch(ctx, keyName(c.seq), clientv3.WithCreatedNotify()), 0)
}

func (c *caller) progress(ctx context.Context) error {
	if err := c.client.RequestProgress(ctx); err != nil {
		return err
	}
	return receive(c.watches[0], 0)
}

func (c *caller) replay(ctx context.Context) error {
	return receive(c.client.Watch(ctx, keyPrefix, clientv3.WithPrefix(), clientv3.WithRev(c.k.filledAt)), 2*c.spec.Keys)
}

func (c *caller) grant(ctx context.Context) (err error) {
	c.lease, err = grant(ctx, c.client, leaseTTL)
	return err
}

func (c *caller) session(ctx context.Context) error {
	granted, err := c.client.Grant(ctx, leaseTTL)
	if err != nil {
		return err
	}
	return errors.Join(errorOf(c.client.Put(ctx, "bench/session", c.value, clientv3.WithLease(granted.ID))), errorOf(c.client.Revoke(ctx, granted.ID)))
}

func (c *caller) timeToLive(ctx context.Context) error {
	return errorOf(c.client.TimeToLive(ctx, c.k.leases[c.seq%len(c.k.leases)], clientv3.WithAttachedKeys()))
}

func (c *caller) lock(ctx context.Context) error {
	locks := lockpb.NewLockClient(c.client.ActiveConnection())
	held, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("bench/lock"), Lease: c.lease.id})
	if err != nil {
		return err
	}
	return errorOf(locks.Unlock(ctx, &lockpb.UnlockRequest{Key: held.Key}))
}

func (c *caller) elect(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	elections := lockpb.NewElectionClient(c.client.ActiveConnection())
	which := &lockpb.LeaderRequest{Name: []byte("bench/election")}
	won, err := elections.Campaign(ctx, &lockpb.CampaignRequest{Name: which.Name, Lease: c.lease.id})
	if err != nil {
		return err
	}
	observed, err := elections.Observe(ctx, which)
	if err != nil {
		return err
	}
	return errors.Join(
		errorOf(observed.Recv()), errorOf(elections.Proclaim(ctx, &lockpb.ProclaimRequest{Leader: won.Leader, Value: []byte(c.value)})),
		errorOf(observed.Recv()), errorOf(elections.Leader(ctx, which)), errorOf(elections.Resign(ctx, &lockpb.ResignRequest{Leader: won.Leader})))
}

func (c *caller) login(ctx context.Context) error {
	return errorOf(c.client.Authenticate(ctx, plainUser, password))
}

func (c *caller) listAuth(ctx context.Context) error {
	return errors.Join(errorOf(c.client.AuthStatus(ctx)), errorOf(c.client.UserList(ctx)), errorOf(c.client.UserGet(ctx, plainUser)),
		errorOf(c.client.RoleList(ctx)), errorOf(c.client.RoleGet(ctx, plainUser)))
}

func (c *caller) listLeases(ctx context.Context) error { return errorOf(c.client.Leases(ctx)) }
func (c *caller) memberList(ctx context.Context) error { return errorOf(c.client.MemberList(ctx)) }
func (c *caller) alarms(ctx context.Context) error     { return errorOf(c.client.AlarmList(ctx)) }

// maintenance uses the client's connection. etcd's client would open a new one for each request.
func (c *caller) maintenance() pb.MaintenanceClient {
	return pb.NewMaintenanceClient(c.client.ActiveConnection())
}

func (c *caller) status(ctx context.Context) error {
	return errorOf(c.maintenance().Status(ctx, &pb.StatusRequest{}))
}

func (c *caller) hash(ctx context.Context) error {
	return errorOf(c.maintenance().Hash(ctx, &pb.HashRequest{}))
}

func (c *caller) hashKV(ctx context.Context) error {
	return errorOf(c.maintenance().HashKV(ctx, &pb.HashKVRequest{}))
}

func (c *caller) defragment(ctx context.Context) error {
	return errorOf(c.maintenance().Defragment(ctx, &pb.DefragmentRequest{}))
}

func (c *caller) snapshot(ctx context.Context) error {
	return receiveSnapshot(ctx, c.maintenance(), c.spec.Keys*c.spec.Value)
}

func (c *caller) compact(ctx context.Context) error {
	now, err := c.client.Get(ctx, keyName(0))
	if err != nil {
		return err
	}
	return errorOf(c.client.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical()))
}

var jsonKey = base64.StdEncoding.EncodeToString([]byte(keyName(0)))

// overHTTP sends an HTTP request: a POST if it has a body, and otherwise a GET.
func overHTTP(path, body string) action {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}

	return func(c *caller, ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, method, c.client.Endpoints()[0]+path, strings.NewReader(body))
		if err != nil {
			return err
		}

		resp, err := c.http.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s %s: %s", method, path, resp.Status)
		}
		return cmp.Or(err, errorOf(io.Copy(io.Discard, resp.Body)))
	}
}
