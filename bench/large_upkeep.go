package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The puts beside the upkeep of a large state: 500 a second.
const (
	pacedClients  = 50
	pacedInterval = 2 * time.Millisecond
)

// withBackgroundPuts runs work while clients put at a pace. It returns the seconds of work, and the p99 of
// the puts in milliseconds. A put counts from when it was due, so that a pause of the members shows
// in full. One that fails is repeated.
func (b *bench) withBackgroundPuts(ctx context.Context, k *cluster, work func() error) ([]float64, error) {
	const kind = "put"
	puts := newTally()
	began := time.Now()
	value := make([]byte, smallValue)

	var ended time.Time
	done := make(chan struct{}) // ended is set
	errs := make([]error, pacedClients)
	var clients sync.WaitGroup
	for c := range pacedClients {
		client := pb.NewKVClient(k.members[c%len(k.members)].conn)
		clients.Go(func() {
			for due := began.Add(time.Duration(c) * pacedInterval); errs[c] == nil; due = due.Add(pacedClients * pacedInterval) {
				select {
				case <-time.After(time.Until(due)):
				case <-done:
					if due.After(ended) {
						return
					}
				}
				errs[c] = awaitWithin(ctx, installTimeout, "a put", func(ctx context.Context) error {
					_, err := client.Put(ctx, &pb.PutRequest{Key: []byte(b.largeKey(rand.IntN(b.keys))), Value: value})
					return err
				})
				puts.add(kind, due, time.Now())
			}
		})
	}

	err := work()
	ended = time.Now()
	close(done)
	clients.Wait()
	return []float64{ended.Sub(began).Seconds(), puts.between(began, ended, kind).p99}, cmp.Or(err, cmp.Or(errs...))
}

// quietLarge measures the paced puts with nothing beside them.
func (b *bench) quietLarge(ctx context.Context, k *cluster) ([]float64, error) {
	values, err := b.withBackgroundPuts(ctx, k, func() error { return pause(ctx, samples*b.duration) })
	return values[1:], err
}

// snapshotLarge receives a snapshot in etcd's form, and drops it.
func (b *bench) snapshotLarge(ctx context.Context, k *cluster) ([]float64, error) {
	return b.withBackgroundPuts(ctx, k, func() error {
		return receiveSnapshot(ctx, pb.NewMaintenanceClient(k.members[0].conn), b.keys*b.value)
	})
}

// receiveSnapshot fails if the snapshot is smaller than the bytes of the values.
func receiveSnapshot(ctx context.Context, from pb.MaintenanceClient, values int) error {
	stream, err := from.Snapshot(ctx, &pb.SnapshotRequest{})
	size := 0
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		size += len(part.GetBlob())
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if size < values {
		return fmt.Errorf("the snapshot has %d bytes, which is less than the values", size)
	}
	return nil
}

// installLarge adds a learner, waits until it has caught up, and removes it with its files.
func (b *bench) installLarge(ctx context.Context, k *cluster) ([]float64, error) {
	leader, err := k.leader(ctx)
	if err != nil {
		return nil, err
	}

	joiner, err := b.join(ctx, k, leader, asLearner)
	if err != nil {
		return nil, err
	}
	k.members = slices.Delete(k.members, len(k.members)-1, len(k.members)) // it takes no puts
	defer joiner.conn.Close()
	defer joiner.proc.stop()

	values, err := b.withBackgroundPuts(ctx, k, func() error { return awaitCaughtUp(ctx, leader, joiner) })
	if err != nil {
		return nil, err
	}

	status, err := joiner.status(ctx)
	if err != nil {
		return nil, err
	}

	joiner.proc.stop()
	_, err = pb.NewClusterClient(leader.conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: status.Header.MemberId})
	err = errors.Join(err, os.RemoveAll(joiner.data))
	syscall.Sync() // freeing that much keeps the disk busy, and is not part of the next step
	return values, err
}

// compactLarge removes the whole history. It ends when that is gone from the first member's file.
// It also samples that member's memory without pages of mapped files.
func (b *bench) compactLarge(ctx context.Context, k *cluster) ([]float64, error) {
	status, err := k.members[0].status(ctx)
	if err != nil {
		return nil, err
	}
	pid := k.members[0].proc.Pid()
	before, err := memoryOf(pid)
	if err != nil {
		return nil, err
	}
	watch := watchMemory(ctx, pid)
	values, err := b.withBackgroundPuts(ctx, k, func() error {
		_, err := pb.NewKVClient(k.members[0].conn).Compact(ctx, &pb.CompactionRequest{Revision: status.Header.Revision, Physical: true})
		return err
	})
	after, afterErr := memoryOf(pid) // a short compaction ends between two samples
	return append(values, before.private, max(watch.close()[0].private, after.private)), cmp.Or(err, afterErr)
}

// defragmentLarge defragments the first member.
func (b *bench) defragmentLarge(ctx context.Context, k *cluster) ([]float64, error) {
	values, err := b.withBackgroundPuts(ctx, k, func() error {
		_, err := pb.NewMaintenanceClient(k.members[0].conn).Defragment(ctx, &pb.DefragmentRequest{})
		return err
	})
	if err != nil {
		return nil, err
	}
	size, err := k.members[0].fileGB(ctx)
	return append(values, size), err
}
