package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// followerPutInterval is so long that each put is replicated and committed alone.
const followerPutInterval = 20 * time.Millisecond

var followerKey = []byte(keyName(0))

// followerRead measures the time from the start of a put at the leader until a serializable read at a follower
// sees it. The reads begin when the put has returned. The second value is the percentage of puts that the first read lacked.
func followerRead(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	leader, followers, err := k.roles(ctx)
	if err != nil {
		return nil, err
	}
	reader := pb.NewKVClient(followers[0].conn)

	lacked := 0
	delays, err := b.timeUntilSeen(ctx, leader, func(ctx context.Context, revision int64) error {
		for reads := 0; ; reads++ {
			resp, err := reader.Range(ctx, &pb.RangeRequest{Key: followerKey, Serializable: true})
			if err != nil || resp.Header.Revision >= revision {
				lacked += min(reads, 1)
				return err
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return []float64{medianMillis(delays), 100 * float64(lacked) / float64(len(delays))}, nil
}

// followerWatch measures the time from the start of a put at the leader until a watch at each follower has its event.
func followerWatch(ctx context.Context, b *bench, k *cluster, _ uint64) ([]float64, error) {
	leader, followers, err := k.roles(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, b.duration+opTimeout)
	defer cancel()

	watches := make([]pb.Watch_WatchClient, len(followers))
	for i, m := range followers {
		if watches[i], err = watchFollowerKey(ctx, m); err != nil {
			return nil, fmt.Errorf("watch at %s: %w", m.name, err)
		}
	}

	delays, err := b.timeUntilSeen(ctx, leader, func(_ context.Context, revision int64) error {
		for _, watch := range watches {
			if err := awaitEvent(watch, revision); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return []float64{medianMillis(delays)}, nil
}

// watchFollowerKey returns when the member has created the watch.
func watchFollowerKey(ctx context.Context, m *member) (pb.Watch_WatchClient, error) {
	watch, err := pb.NewWatchClient(m.conn).Watch(ctx)
	if err != nil {
		return nil, err
	}

	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: followerKey}}
	if err := watch.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
		return nil, err
	}
	return watch, errorOf(watch.Recv())
}

// awaitEvent reads a watch up to the event of a revision.
func awaitEvent(watch pb.Watch_WatchClient, revision int64) error {
	for {
		resp, err := watch.Recv()
		if err != nil {
			return err
		}
		if n := len(resp.Events); n > 0 && resp.Events[n-1].Kv.ModRevision >= revision {
			return nil
		}
	}
}

// timeUntilSeen puts followerKey once in each followerPutInterval of -duration. It returns the time from the start of each put
// until awaitSeen has returned for its revision.
func (b *bench) timeUntilSeen(ctx context.Context, leader *member, awaitSeen func(context.Context, int64) error) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, b.duration+opTimeout)
	defer cancel()
	writer := pb.NewKVClient(leader.conn)
	put := &pb.PutRequest{Key: followerKey, Value: make([]byte, b.value)}

	var delays []time.Duration
	for end := time.Now().Add(b.duration); len(delays) == 0 || time.Now().Before(end); {
		began := time.Now()
		resp, err := writer.Put(ctx, put)
		if err != nil {
			return nil, fmt.Errorf("put through %s: %w", leader.name, err)
		}
		if err := awaitSeen(ctx, resp.Header.Revision); err != nil {
			return nil, fmt.Errorf("wait for revision %d at a follower: %w", resp.Header.Revision, err)
		}
		delays = append(delays, time.Since(began))

		if err := pause(ctx, time.Until(began.Add(followerPutInterval))); err != nil {
			return nil, err
		}
	}
	return delays, nil
}

// roles returns the leader and the other members.
func (k *cluster) roles(ctx context.Context) (leader *member, followers []*member, err error) {
	leader, err = k.leader(ctx)
	followers = slices.DeleteFunc(slices.Clone(k.members), func(m *member) bool { return m == leader })
	return leader, followers, err
}
