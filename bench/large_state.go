package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	// fillTimeout bounds the time to write each key once, and startTimeout the time until a member
	// answers again.
	fillTimeout  = 90 * time.Minute
	startTimeout = 20 * time.Minute
	// samples is how many times a rate or a list is measured.
	samples = 5
	// fewKeys is the number of keys in the small cluster, for comparison.
	fewKeys = 10_000
	// listKeys is how many keys a list asks for, as kubectl does.
	listKeys = 500
	// smallValue is the size of the values that are put into a filled cluster, in bytes.
	smallValue = 256
)

// fillLarge writes each key as often as -versions says.
func (b *bench) fillLarge(ctx context.Context, k *cluster) ([]float64, error) {
	began := time.Now()
	for version := range b.versions {
		if err := b.fillVersion(ctx, k, version); err != nil {
			return nil, err
		}
	}
	took := time.Since(began).Seconds()
	private, err := b.privateMemory(ctx, k)
	size, sizeErr := k.members[0].fileGB(ctx)
	return []float64{took, float64(b.keys*b.versions) / took, size, private}, errors.Join(err, sizeErr)
}

// fillVersion writes each key once.
func (b *bench) fillVersion(ctx context.Context, k *cluster, version int) error {
	if b.namespaces > 0 {
		return b.fillNamespaces(ctx, k)
	}
	fill := b.spec(k, opBulk, stateClients)
	fill.Endpoints = k.endpoints()
	fill.Duration = fillTimeout
	fill.Pods = b.pods
	fill.Random = true
	fill.Seed = uint64(version)
	_, err := b.drive(ctx, k, fill)
	return err
}

// fileGB returns the size of the member's state file.
func (m *member) fileGB(ctx context.Context) (float64, error) {
	status, err := m.status(ctx)
	return float64(status.GetDbSize()) / 1e9, err
}

// privateMemory lets the members rest, and returns their mean memory without pages of mapped
// files, in MiB.
func (b *bench) privateMemory(ctx context.Context, k *cluster) (mean float64, err error) {
	if err := pause(ctx, samples*b.duration); err != nil {
		return 0, err
	}
	for _, pid := range k.pids() {
		m, err := memoryOf(pid)
		if err != nil {
			return 0, err
		}
		mean += m.private / float64(len(k.members))
	}
	return mean, nil
}

// compareRates measures the rate of puts into the filled cluster and into one with few keys, in
// turns. Otherwise changes of the machine's speed within a minute would exceed the difference.
func (b *bench) compareRates(ctx context.Context, full *cluster) (_ []float64, err error) {
	small, err := b.startCluster(ctx, full.system)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, small.discard()) }()

	rates := map[*cluster][]float64{}
	for range samples {
		for _, k := range []*cluster{small, full} {
			put := b.spec(k, opPut, 1000)
			put.Endpoints = k.endpoints()
			put.Value = smallValue
			if k == small {
				put.Keys = fewKeys
			}

			result, err := b.drive(ctx, k, put)
			if err != nil {
				return nil, err
			}
			rates[k] = append(rates[k], result.Rate)
		}
	}

	return []float64{median(rates[full]), pairedRatio(rates[full], rates[small])}, nil
}

// listLarge reads pages of keys with their values.
func (b *bench) listLarge(ctx context.Context, k *cluster) ([]float64, error) {
	var took []float64
	for _, page := range b.listRequests() {
		began := time.Now()
		if _, err := pb.NewKVClient(k.members[0].conn).Range(ctx, page, grpc.MaxCallRecvMsgSize(1<<30)); err != nil {
			return nil, err
		}
		took = append(took, millis(time.Since(began)))
	}
	return []float64{median(took)}, nil
}

// restartLarge kills all members and starts them again. It measures the time until each has
// answered a linearizable read.
func (b *bench) restartLarge(ctx context.Context, k *cluster) ([]float64, error) {
	for _, m := range k.members {
		m.proc.kill()
	}
	if err := b.dropPageCache(k); err != nil { // now nothing is mapped
		return nil, err
	}

	began := time.Now()
	if err := k.startAgain(ctx); err != nil {
		return nil, err
	}

	took := time.Since(began).Seconds()
	private, err := b.privateMemory(ctx, k)
	return []float64{took, private}, err
}

// startAgain starts all members, and waits until each has answered a linearizable read.
func (k *cluster) startAgain(ctx context.Context) error {
	for _, m := range k.members {
		if err := k.start(m); err != nil {
			return err
		}
	}

	for _, m := range k.members {
		err := awaitWithin(ctx, startTimeout, fmt.Sprintf("%s %s to answer a get", k.system, m.name), func(ctx context.Context) error {
			m.conn.ResetConnectBackoff() // gRPC's pauses are not part of a start
			_, err := pb.NewKVClient(m.conn).Range(ctx, &pb.RangeRequest{Key: []byte(keyName(0))})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
