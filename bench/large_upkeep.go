package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// quietLarge measures the paced puts with nothing beside them.
func (b *bench) quietLarge(ctx context.Context, k *cluster) ([]float64, error) {
	values, err := b.besideClients(ctx, k, func() error { return pause(ctx, samples*b.duration) })
	return values[1:], err
}

// snapshotLarge receives a snapshot in etcd's form, and drops it.
func (b *bench) snapshotLarge(ctx context.Context, k *cluster) ([]float64, error) {
	return b.besideClients(ctx, k, func() error {
		return receiveSnapshot(ctx, pb.NewMaintenanceClient(k.members[0].conn), b.keys*b.value/2)
	})
}

// receiveSnapshot fails if the snapshot has fewer bytes than least.
func receiveSnapshot(ctx context.Context, from pb.MaintenanceClient, least int) error {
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
	if size < least {
		return fmt.Errorf("the snapshot has %d bytes, want at least %d", size, least)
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

	values, err := b.besideClients(ctx, k, func() error { return awaitCaughtUp(ctx, leader, joiner) })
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
	values, err := b.besideClients(ctx, k, func() error {
		_, err := pb.NewKVClient(k.members[0].conn).Compact(ctx, &pb.CompactionRequest{Revision: status.Header.Revision, Physical: true})
		return err
	})
	after, afterErr := memoryOf(pid) // a short compaction ends between two samples
	return append(values, before.private, max(watch.close()[0].private, after.private)), cmp.Or(err, afterErr)
}

// defragmentLarge defragments the first member.
func (b *bench) defragmentLarge(ctx context.Context, k *cluster) ([]float64, error) {
	values, err := b.besideClients(ctx, k, func() error {
		_, err := pb.NewMaintenanceClient(k.members[0].conn).Defragment(ctx, &pb.DefragmentRequest{})
		return err
	})
	if err != nil {
		return nil, err
	}
	size, err := k.members[0].fileGB(ctx)
	return append(values, size), err
}
