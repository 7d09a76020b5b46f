package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	resumedWatches = 400
	resumedConns   = 50
	// resumeWithin is the time over which the clients return.
	resumeWithin = time.Second
)

// resumeWatches measures watches of distinct prefixes that resume, as after a network failure. Each
// has missed one event of its own, after a put of every other key. It returns the servers' CPU time
// and the p99 of the time until a watch has its event, both in milliseconds.
func resumeWatches(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	clients, err := (&load{certs: k.certs}).connect(ctx, k.endpoints(), min(resumedConns, b.conns))
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)

	from, err := b.writeMissed(ctx, k, clients[0])
	if err != nil {
		return nil, err
	}

	// The commits and the backup of those writes must not count.
	if err := pause(ctx, segmentInterval); err != nil {
		return nil, err
	}
	before, err := cpuOfAll(k.pids())
	if err != nil {
		return nil, err
	}

	took := make([]time.Duration, resumedWatches)
	err = inParallel(resumedWatches, func(n int) error {
		if err := pause(ctx, resumeWithin*time.Duration(n)/resumedWatches); err != nil {
			return err
		}
		client := clients[n*len(clients)/resumedWatches]
		began := time.Now()
		err := receive(client.Watch(ctx, quietPrefix(n), clientv3.WithPrefix(), clientv3.WithRev(from)), 1)
		took[n] = time.Since(began)
		return err
	})
	if err != nil {
		return nil, err
	}

	after, err := cpuOfAll(k.pids())
	slices.Sort(took)
	return []float64{(after - before) * 1000, millis(percentile(took, 0.99))}, err
}

// writeMissed writes the history that the watches have missed, and returns its first revision.
func (b *bench) writeMissed(ctx context.Context, k *cluster, client *clientv3.Client) (int64, error) {
	start, err := client.Get(ctx, keyName(0))
	if err != nil {
		return 0, err
	}
	others := b.spec(k, opBulk, 4)
	others.Endpoints = k.endpoints()
	if _, err := b.drive(ctx, k, others); err != nil {
		return 0, err
	}
	return start.Header.Revision + 1, inParallel(resumedWatches, func(n int) error {
		return errorOf(client.Put(ctx, quietPrefix(n)+"key", "value"))
	})
}

func quietPrefix(n int) string { return fmt.Sprintf("bench/quiet/%d/", n) }
