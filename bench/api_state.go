package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// renewalPeriod is how often etcd's client renews a lease of 10 s: after a third of the TTL, at its
	// next check, which runs twice a second.
	renewalPeriod = 3500 * time.Millisecond
	hourTTL       = 3600

	largeKey   = "bench/large"
	largeValue = 100 << 10
	// minKeys is how many keys the rows that delete need.
	minKeys = 10_000

	rootUser  = "root"
	plainUser = "writer"
	password  = "of the benchmark"
)

// A fixture is the state that a row needs besides the keys.
type fixture struct {
	leases    int   // number of leases
	ttl       int64 // of each, in seconds
	keepAlive bool  // each lease has its own client, which keeps it alive
	auth      bool  // authentication is enabled
}

// asRoot runs fn with a client of the leader.
func (k *apiCluster) asRoot(ctx context.Context, fn func(*clientv3.Client) error) error {
	row := apiRow{clients: 1}
	if k.authEnabled {
		row.user = rootUser
	}
	l, err := k.connectFor(ctx, row)
	if err != nil {
		return err
	}
	defer closeAll(l.clients)
	return fn(l.clients[0])
}

func errorOf[T any](_ T, err error) error { return err }

func (k *apiCluster) addUsers(ctx context.Context) error {
	return k.asRoot(ctx, func(c *clientv3.Client) error { return createUsers(ctx, c) })
}

// createUsers creates root, and a user who may read and write the keys of the bench.
func createUsers(ctx context.Context, c *clientv3.Client) (err error) {
	for _, name := range []string{rootUser, plainUser} {
		err = errors.Join(err, errorOf(c.RoleAdd(ctx, name)), errorOf(c.UserAdd(ctx, name, password)), errorOf(c.UserGrantRole(ctx, name, name)))
	}
	permission := clientv3.PermissionType(clientv3.PermReadWrite)
	return errors.Join(err, errorOf(c.RoleGrantPermission(ctx, plainUser, "bench/", "bench0", permission)))
}

// reset gives each round the same state: one large value, and two versions of each key, which were
// written bulkPuts in a transaction.
func (k *apiCluster) reset(ctx context.Context) error {
	fill := k.spec(k.cluster, opBulk, 4)
	fill.Endpoints = k.endpoints()
	return k.asRoot(ctx, func(c *clientv3.Client) error {
		if err := errorOf(c.Delete(ctx, "bench/", clientv3.WithPrefix())); err != nil {
			return err
		}
		large := (&load{spec: loadSpec{Value: largeValue}, clients: []*clientv3.Client{c}}).worker(0).value
		put, err := c.Put(ctx, largeKey, large)
		if err != nil {
			return err
		}
		k.filledAt = put.Header.Revision + 1
		return errors.Join(
			errorOf(c.Compact(ctx, put.Header.Revision, clientv3.WithCompactPhysical())), errorOf(c.Defragment(ctx, c.Endpoints()[0])),
			errorOf(k.drive(ctx, k.cluster, fill)), errorOf(k.drive(ctx, k.cluster, fill)))
	})
}

// setFixture replaces the current fixture.
func (k *apiCluster) setFixture(ctx context.Context, f fixture) error {
	closeAll(k.keepAliveClients)
	k.keepAliveClients = nil

	return k.asRoot(ctx, func(c *clientv3.Client) (err error) {
		if k.authEnabled {
			err = errorOf(c.AuthDisable(ctx))
		}
		for _, id := range k.leases {
			err = errors.Join(err, errorOf(c.Revoke(ctx, id)))
		}
		k.leases = nil
		k.authEnabled = f.auth

		for began := time.Now(); len(k.leases) < f.leases && err == nil; {
			var granted *clientv3.LeaseGrantResponse
			if granted, err = c.Grant(ctx, f.ttl); err != nil {
				return err
			}
			k.leases = append(k.leases, granted.ID)
			if f.keepAlive { // independent clients do not renew at the same time
				next := began.Add(renewalPeriod * time.Duration(len(k.leases)) / time.Duration(f.leases))
				err = errors.Join(k.keepAlive(ctx, granted.ID), pause(ctx, time.Until(next)))
			}
		}

		if f.auth && err == nil {
			err = errorOf(c.AuthEnable(ctx))
		}
		return err
	})
}

// keepAlive starts a client that renews a lease. These clients are spread over the members.
func (k *apiCluster) keepAlive(ctx context.Context, id clientv3.LeaseID) error {
	endpoints := k.endpoints()
	clients, err := new(load).connect(ctx, endpoints[len(k.keepAliveClients)%len(endpoints):], 1)
	if err != nil {
		return err
	}
	k.keepAliveClients = append(k.keepAliveClients, clients...)
	return errorOf(clients[0].KeepAlive(ctx, id)) // the client drops responses that nobody reads
}
