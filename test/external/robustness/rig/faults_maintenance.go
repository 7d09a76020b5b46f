//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/test/diskdamage"
	"github.com/conclave-kv/conclave/test/testproc"
)

// compaction compacts all history twice, and kills a member right after the second request.
func compaction(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}

	if _, err := c.compact(ctx, m); err != nil {
		return err
	}
	if err := c.hold(ctx); err != nil {
		return err
	}

	revision, err := c.compact(ctx, m)
	if err != nil {
		return err
	}
	if err := c.killAndRestart(ctx, m); err != nil {
		return err
	}

	return awaitEach(ctx, "to have compacted", c.members(), func(ctx context.Context, m *member) error {
		_, err := pb.NewKVClient(m.conn).Range(ctx, &pb.RangeRequest{Key: probeKey, Revision: revision - 1})
		if errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return nil
		}
		return errors.Join(fmt.Errorf("revision %d is not reported as compacted", revision-1), err)
	})
}

// compact compacts at the current revision, as soon as that is not compacted yet.
func (c *Cluster) compact(ctx context.Context, m *member) (revision int64, err error) {
	kv := pb.NewKVClient(m.conn)
	err = await(ctx, "a compaction", func(ctx context.Context) error {
		resp, err := kv.Range(ctx, &pb.RangeRequest{Key: probeKey})
		if err != nil {
			return err
		}
		if resp.GetHeader().GetRevision() <= max(1, revision) {
			return errors.New("no client writes")
		}
		revision = resp.GetHeader().GetRevision()
		if c.o.Compact != nil {
			return c.o.Compact(ctx, revision)
		}
		_, err = kv.Compact(ctx, &pb.CompactionRequest{Revision: revision})
		return err
	})
	return revision, err
}

// defragment defragments each member, which must replace its database file.
func defragment(ctx context.Context, c *Cluster) error {
	err := awaitEach(ctx, "to defragment", c.members(), func(ctx context.Context, m *member) error {
		path := filepath.Join(m.files, diskdamage.StateFile)
		before, err := os.Stat(path)
		if err != nil {
			return err
		}
		if _, err := m.maintenance().Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
			return err
		}
		after, err := os.Stat(path)
		if err == nil && os.SameFile(before, after) {
			err = errors.New("the database file is the same")
		}
		return err
	})
	return errors.Join(err, c.hold(ctx))
}

// defragmentKill kills a member while it writes or syncs the new database file.
func defragmentKill(ctx context.Context, c *Cluster) error {
	m, err := c.victim(ctx)
	if err != nil {
		return err
	}

	const copied = diskdamage.StateFile + ".defrag"
	if err := m.diskCommand("hang", oneOf(c, "write", "sync"), "data/"+copied); err != nil {
		return err
	}

	var request sync.WaitGroup
	defer request.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request.Go(func() { _, _ = m.maintenance().Defragment(ctx, &pb.DefragmentRequest{}) }) // the kill fails it

	if err := errors.Join(m.awaitFile(ctx, copied), c.hold(ctx)); err != nil {
		return err
	}
	if !m.hasFile(copied) {
		return errors.New("the defragmentation has ended before the kill")
	}

	if err := c.interrupt(m); err != nil {
		return err
	}
	return c.restartLater(ctx, m)
}

// hasFile reports whether the data directory has a file.
func (m *member) hasFile(name string) bool {
	_, err := os.Stat(filepath.Join(m.files, name))
	return err == nil
}

func (m *member) awaitFile(ctx context.Context, name string) error {
	return awaitEach(ctx, "to create "+name, []*member{m}, func(context.Context, *member) error {
		_, err := os.Stat(filepath.Join(m.files, name))
		return err
	})
}

// upgrade restarts one released member after the other with the current binary, and raises the
// feature level if the release has a lower one.
func upgrade(ctx context.Context, c *Cluster) error {
	current, err := testproc.FindBinary()
	if err != nil {
		return err
	}
	if c.binary == current {
		return errors.New("the cluster is already upgraded")
	}

	c.binary = current
	members := c.members()
	for _, i := range c.random.Perm(len(members)) {
		m := members[i]
		if err := m.stop(); err != nil {
			return err
		}
		m.Program = current
		if err := errors.Join(launch(m), awaitServing(ctx, m)); err != nil {
			return err
		}
	}

	if err := c.hold(ctx); err != nil {
		return err
	}
	return await(ctx, "the upgrade to finish", func(ctx context.Context) error {
		status, err := conclavepb.NewUpgradeClient(members[0].conn).Finish(ctx, &conclavepb.UpgradeFinishRequest{})
		if err == nil && status.GetLevel() != fsm.NewestLevel {
			err = fmt.Errorf("level %d is active", status.GetLevel())
		}
		return err
	})
}
