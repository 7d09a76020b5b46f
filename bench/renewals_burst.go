package main

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// burstLeases is the most leases that conclave extends in one entry of its log. burstTTL is short enough for that.
	burstLeases = 16 << 10
	burstTTL    = 10
	// burstStreams is so many that a member, which takes a limited number of renewals from one stream, gets all at once.
	burstStreams = 64
	// bursts take longer than the TTL, so that a lost renewal shows.
	bursts = 5
	// burstGranters grant the leases at the same time, so that the first do not expire on a slow disk.
	burstGranters = 2048
)

// renewalBursts renews all leases at the same moment after each third of their TTL, while another client puts. It returns
// the longest burst and the longest put in milliseconds, and the number of leases that expired.
func renewalBursts(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	clients, err := k.connectLeader(ctx, 2)
	if err != nil {
		return nil, err
	}
	defer closeAll(clients)

	ids := make([]clientv3.LeaseID, burstLeases)
	err = inParallel(burstGranters, func(first int) error {
		for i := first; i < len(ids); i += burstGranters {
			granted, err := clients[0].Grant(ctx, burstTTL)
			if err != nil {
				return err
			}
			ids[i] = granted.ID
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	var longestBurst, longestPut time.Duration
	var expired [burstStreams]int
	for range bursts {
		next := time.Now().Add(burstTTL * time.Second / 3)
		var putErr error
		var putting sync.WaitGroup
		putting.Go(func() {
			for putErr == nil && time.Now().Before(next) {
				var took time.Duration
				took, putErr = timeOne(ctx, b.putWith(clients[1]))
				longestPut = max(longestPut, took)
			}
		})

		took, err := timeOne(ctx, func(ctx context.Context) error {
			return inParallel(burstStreams, func(s int) (err error) {
				const each = burstLeases / burstStreams
				expired[s], err = renewAll(ctx, clients[0], ids[s*each:(s+1)*each])
				return err
			})
		})
		longestBurst = max(longestBurst, took)

		putting.Wait()
		if err := errors.Join(err, putErr); err != nil {
			return nil, err
		}
	}

	allExpired := 0
	for _, n := range expired {
		allExpired += n
	}
	return []float64{millis(longestBurst), millis(longestPut), float64(allExpired)}, awaitNoLeases(ctx, clients[0])
}

// renewAll renews leases over one stream, without waiting between them. It returns how many had expired.
func renewAll(ctx context.Context, client *clientv3.Client, ids []clientv3.LeaseID) (expired int, err error) {
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return 0, err
	}

	sending.Go(func() {
		for _, id := range ids {
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) != nil {
				return // Recv reports the cause
			}
		}
	})

	for range ids {
		response, err := stream.Recv()
		if err != nil {
			return 0, err
		}
		if response.TTL <= 0 {
			expired++
		}
	}
	return expired, nil
}

// awaitNoLeases waits until all leases have expired. On a slow disk, that is sooner than they could be revoked.
func awaitNoLeases(ctx context.Context, client *clientv3.Client) error {
	return awaitWithin(ctx, startTimeout, "the leases to expire", func(ctx context.Context) error {
		list, err := client.Leases(ctx)
		if err == nil && len(list.Leases) > 0 {
			return errors.Join(errors.New("some leases remain"), pause(ctx, time.Second))
		}
		return err
	})
}
