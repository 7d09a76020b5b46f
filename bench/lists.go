package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// pagedKeys is the size of the long paged list. The short one has a tenth of the keys.
	pagedKeys = 200_000
	// listedKeys is the size of the lists without pages.
	listedKeys = 30_000
	// listRepeats is how often a short list is read in each round.
	listRepeats = 5
	// pagedListTimeout bounds one paged list. A list that takes longer counts as not finished.
	pagedListTimeout = 15 * time.Second
)

// listRows measure reads of many keys.
var listRows = []reportRow{
	{name: "list-paged", systems: bothSystems, adjust: withKeys(pagedKeys), fill: fillVersions(1), onCluster: pagedListCost, lines: []reportLine{
		{label: "server CPU for a paged list of 20,000 keys at a fixed revision, ms", mayNotFinish: true},
		{label: "the same for 200,000 keys, ms", value: 1, mayNotFinish: true},
		{label: "200,000 keys ÷ 20,000 keys", value: 2, digits: 1, mayNotFinish: true, target: target{limit: 12, absolute: true}},
	}},
	{name: "list-options", systems: bothSystems, adjust: withKeys(listedKeys), fill: fillVersions(2), onCluster: listOptionsCost, lines: []reportLine{
		{label: "server CPU for a list of 30,000 keys, keys only, ms", digits: 1, target: target{limit: 1}},
		{label: "keys only, sorted by revision, ms", value: 1, digits: 1, target: target{limit: 1}},
		{label: "keys only, at an old revision, ms", value: 2, digits: 1, target: target{limit: 1}},
		{label: "with values, sorted by revision, ms", value: 3, digits: 1, target: target{limit: 1}},
		{label: "with values, at an old revision, ms", value: 4, digits: 1, target: target{limit: 1}},
	}},
}

func withKeys(n int) func(*options) {
	return func(o *options) { o.keys = n }
}

// fillVersions writes every key n times in transactions, and waits until the members are idle.
func fillVersions(n int) func(*bench, context.Context, *cluster) error {
	return func(b *bench, ctx context.Context, k *cluster) error {
		spec := b.spec(k, opBulk, 4)
		spec.Endpoints = k.endpoints()
		for range n {
			if _, err := b.drive(ctx, k, spec); err != nil {
				return err
			}
		}
		return b.awaitIdle(ctx)
	}
}

// pagedListCost lists the first tenth of the keys, and then all keys.
func pagedListCost(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	clients, err := k.connectLeader(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)

	short, err := b.pagedListCPU(ctx, k, clients[0], b.keys/10, listRepeats)
	if err != nil {
		return nil, err
	}
	long, err := b.pagedListCPU(ctx, k, clients[0], b.keys, 1)
	if err != nil {
		return nil, err
	}

	if math.IsInf(short, 1) {
		return []float64{short, long, math.Inf(1)}, nil
	}
	return []float64{short, long, long / short}, nil
}

// pagedListCPU writes the last of the first n keys, and lists these keys at the revision before that
// write. It returns the CPU time of one list in milliseconds, or infinity if a list does not finish.
func (b *bench) pagedListCPU(ctx context.Context, k *cluster, client clientv3.KV, n, repeats int) (float64, error) {
	later, err := client.Put(ctx, keyName(n-1), strings.Repeat("v", b.value))
	if err != nil {
		return 0, err
	}
	if err := pause(ctx, b.warmup); err != nil {
		return 0, err
	}

	cpu, err := k.meanCPU(repeats, func() error { return listPages(ctx, client, n, later.Header.Revision-1) })
	if errors.Is(err, errListTimeout) {
		return math.Inf(1), nil
	}
	return cpu, err
}

var errListTimeout = errors.New("the list did not finish")

// listPages reads the first n keys at a revision, in pages as a Kubernetes API server does.
func listPages(ctx context.Context, client clientv3.KV, n int, revision int64) error {
	deadline := time.Now().Add(pagedListTimeout)
	from := keyName(0)
	for left := n; left > 0; {
		if time.Now().After(deadline) {
			return errListTimeout
		}

		once, cancel := context.WithTimeout(ctx, opTimeout)
		page, err := client.Get(once, from, clientv3.WithRange(keyName(n)), clientv3.WithRev(revision), clientv3.WithLimit(listPage))
		cancel()
		if err != nil {
			return err
		}
		if page.Count != int64(left) || len(page.Kvs) != min(left, listPage) {
			return fmt.Errorf("the page from %q has %d keys and a count of %d, but %d keys are left", from, len(page.Kvs), page.Count, left)
		}

		left -= len(page.Kvs)
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
	return nil
}

// listOptionsCost reads all keys in one response. Each key has been written since the old revision.
func listOptionsCost(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	clients, err := k.connectLeader(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)
	newest, err := clients[0].Get(ctx, keyPrefix, clientv3.WithLastCreate()...)
	if err != nil {
		return nil, err
	}
	if len(newest.Kvs) == 0 {
		return nil, errors.New("the cluster has no keys to list")
	}

	all := clientv3.WithPrefix()
	keysOnly := clientv3.WithKeysOnly()
	sorted := clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)
	old := clientv3.WithRev(newest.Kvs[0].CreateRevision)

	var values []float64
	for _, options := range [][]clientv3.OpOption{{all, keysOnly}, {all, keysOnly, sorted}, {all, keysOnly, old}, {all, sorted}, {all, old}} {
		cpu, err := k.meanCPU(listRepeats, func() error { return listAll(ctx, clients[0], b.keys, options) })
		if err != nil {
			return nil, err
		}
		values = append(values, cpu)
	}
	return values, nil
}

func listAll(ctx context.Context, client clientv3.KV, n int, options []clientv3.OpOption) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	list, err := client.Get(ctx, keyPrefix, options...)
	if err == nil && len(list.Kvs) != n {
		err = fmt.Errorf("the list has %d keys instead of %d", len(list.Kvs), n)
	}
	return err
}

// meanCPU calls do n times, and returns the members' CPU time per call in milliseconds.
func (k *cluster) meanCPU(n int, do func() error) (float64, error) {
	used, err := k.usedDuring(func() error {
		for range n {
			if err := do(); err != nil {
				return err
			}
		}
		return nil
	})
	return used.cpu / float64(n), err
}
