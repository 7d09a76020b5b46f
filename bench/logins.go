package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// putPause is the time between two measured puts.
const putPause = 10 * time.Millisecond

// loginRows measure what bad OIDC tokens cost other clients. etcd has no such logins.
var loginRows = []reportRow{
	{name: "login-flood", systems: []string{conclaveSystem}, adjust: forTokenFlood, onCluster: putsDuringTokenFlood, lines: []reportLine{
		{label: "put while 200 clients send bad login tokens, p50 ms", digits: 1, target: target{limit: 15, absolute: true}},
		{label: "the same, p99 ms", value: 1, digits: 1},
		{label: "server CPU meanwhile, cores", value: 2, digits: 2},
		{label: "refused tokens/s", value: 3},
	}},
}

// forTokenFlood leaves time for all clients of the flood to start.
func forTokenFlood(o *options) {
	withOneKey(o)
	o.warmup = max(o.warmup, 2*time.Second)
}

func putsDuringTokenFlood(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}

	duration := b.warmup + b.duration + time.Second // the flood outlasts the puts
	answers := make([]int64, len(k.members))
	errs := make([]error, len(k.members))
	var flooding sync.WaitGroup
	for i, m := range k.members {
		flooding.Go(func() { answers[i], errs[i] = b.flood(ctx, k, m, duration) })
	}

	values, err := b.timePuts(ctx, k, leader)
	flooding.Wait()
	if err := errors.Join(err, errors.Join(errs...)); err != nil {
		return nil, err
	}

	var refused int64
	for i, m := range k.members {
		if answers[i] == 0 {
			return nil, fmt.Errorf("%s examined no token of the flood", m.name)
		}
		refused += answers[i]
	}
	return append(values, float64(refused)/duration.Seconds()), nil
}

// timePuts sends one put at a time after the warm-up. It returns their p50 and p99 in milliseconds, and
// the cores that the members used.
func (b *bench) timePuts(ctx context.Context, k *cluster, at *member) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, b.warmup+b.duration+opTimeout)
	defer cancel()
	if err := pause(ctx, b.warmup); err != nil {
		return nil, err
	}

	before, err := cpuOfAll(k.pids())
	if err != nil {
		return nil, err
	}

	var took []time.Duration
	began := time.Now()
	for sent := began; sent.Sub(began) < b.duration; sent = time.Now() {
		if _, err := pb.NewKVClient(at.conn).Put(ctx, &pb.PutRequest{Key: []byte(keyName(0)), Value: make([]byte, b.value)}); err != nil {
			return nil, err
		}
		took = append(took, time.Since(sent))
		time.Sleep(putPause)
	}

	after, err := cpuOfAll(k.pids())
	slices.Sort(took)
	return []float64{millis(percentile(took, 0.5)), millis(percentile(took, 0.99)), (after - before) / time.Since(began).Seconds()}, err
}
