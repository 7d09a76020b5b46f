package follow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/offline"
)

const (
	// copyStallTimeout is how long another process's copy may make no progress before this process
	// takes it over.
	copyStallTimeout = 3 * time.Second
	// firstTombstoneSub is the first sub-revision of the tombstones for keys whose deletion the
	// source has compacted. No etcd request writes that many records.
	firstTombstoneSub = 1 << 29
	lastSub           = 1<<30 - 1
	leasesPerStep     = 10_000
)

// A copier sends a snapshot of the source to the cluster.
type copier struct {
	*replicator
	from   *offline.Source
	number uint64
	main   int64 // with sub, the last record that was sent
	sub    uint32
}

// copy brings the cluster from any state to that of a snapshot of the source. On the way it
// deletes history that the source has compacted, which no client notices.
func (r *replicator) copy(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	if err := r.awaitCopy(ctx, st); err != nil {
		return err
	}
	if err := r.checkQuota(ctx); err != nil {
		return err
	}

	snapshot, err := r.fetchSnapshot(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Close() //nolint:errcheck // it was only read
	if snapshot.Revision < st.GetRevision() {
		return fmt.Errorf("%w: a member of the source lags: it is at revision %d of %d", errCompacted, snapshot.Revision, st.GetRevision())
	}
	if st.GetState().GetPhase() != conclavepb.FollowPhase_FOLLOW_PHASE_COPYING {
		if err := r.verifySnapshot(ctx, snapshot, st.GetRevision()); err != nil {
			return err
		}
	}

	c, err := r.newCopy(ctx, st)
	if err != nil {
		return err
	}
	c.from = snapshot
	if st, err = r.statusOf(ctx, &conclavepb.FollowStatusRequest{Leases: true}); err != nil {
		return err
	}
	c.main, c.sub = st.GetState().GetMain(), st.GetState().GetSub()

	if st.GetRevision() > snapshot.Revision { // another replicator got further before this copy started
		if c.sub == lastSub {
			return c.finishCopy(ctx, -1)
		}
		return fmt.Errorf("%w: the snapshot is at revision %d, but the new cluster is at %d", errCompacted, snapshot.Revision, st.GetRevision())
	}

	// Users come first, so that no key is readable without the permissions that the source requires.
	if err := c.sendUsers(ctx, snapshot); err != nil {
		return err
	}
	if err := c.leases(ctx, st); err != nil {
		return err
	}
	if err := c.records(ctx, st); err != nil {
		return err
	}
	if err := c.finishCopy(ctx, snapshot.Compacted); err != nil {
		return err
	}

	r.progress.printf("Copied the source as of revision %d", snapshot.Revision)
	return nil
}

// checkQuota fails if the source's database exceeds the quota of the new cluster.
func (r *replicator) checkQuota(ctx context.Context) error {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()

	src, err := r.maintenance().Status(ctx, &pb.StatusRequest{}, client.WaitForReady)
	if err != nil {
		return r.sourceError(rpctypes.Error(err))
	}
	dst, err := pb.NewMaintenanceClient(r.cluster.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, client.WaitForReady)
	if err != nil {
		return r.clusterError(err)
	}

	if size, quota := src.GetDbSizeInUse(), dst.GetDbSizeQuota(); quota > 0 && size > quota {
		return fmt.Errorf("the source's database (%s) exceeds the new cluster's quota (%s): restart its members with a higher --quota-backend-bytes",
			humanize.Bytes(uint64(size)), humanize.Bytes(uint64(quota)))
	}
	return nil
}

// newCopy starts a copy, which supersedes any copy in progress.
func (r *replicator) newCopy(ctx context.Context, st *conclavepb.FollowStatusResponse) (*copier, error) {
	// The high 32 bits count the copies. The low 32 bits are random, to distinguish replicators that start concurrently.
	c := &copier{replicator: r, number: (st.GetState().GetCopy()>>32+1)<<32 | uint64(rand.Uint32())}
	r.copies.Store(c.number)
	_, err := r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Copy{Copy: &conclavepb.FollowCopy{Number: c.number}}})
	return c, err
}

// finishCopy completes the copy, which makes the cluster's data readable again.
func (c *copier) finishCopy(ctx context.Context, compacted int64) error {
	_, err := c.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Copied{Copied: &conclavepb.FollowCopied{Copy: c.number, Compact: compacted}}})
	return err
}

// awaitCopy waits while another replicator copies. It returns nil if that copy stalls.
func (r *replicator) awaitCopy(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	seen := st.GetState()
	if seen.GetPhase() != conclavepb.FollowPhase_FOLLOW_PHASE_COPYING || seen.GetCopy() == 0 || seen.GetCopy() == r.copies.Load() {
		return nil
	}

	for lastProgress := time.Now(); time.Since(lastProgress) < copyStallTimeout; {
		if !wait.For(ctx, pollInterval) {
			return ctx.Err()
		}
		next, err := r.status(ctx)
		if err != nil {
			return err
		}
		switch s := next.GetState(); {
		case s.GetPhase() != conclavepb.FollowPhase_FOLLOW_PHASE_COPYING:
			return errStateChanged
		case s.GetCopy() != seen.GetCopy() || s.GetMain() != seen.GetMain() || s.GetSub() != seen.GetSub():
			seen = s
			lastProgress = time.Now()
		}
	}
	return nil
}

// fetchSnapshot downloads and opens a snapshot of the source. The private temporary file is unlinked
// once it is open, so that it does not outlive the process.
func (r *replicator) fetchSnapshot(ctx context.Context) (from *offline.Source, err error) {
	dir, err := os.MkdirTemp("", "conclave-follow-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	file, err := os.OpenFile(filepath.Join(dir, "snapshot"), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}

	err = r.downloadSnapshot(ctx, file)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	return offline.OpenSource(file.Name())
}

func (r *replicator) downloadSnapshot(ctx context.Context, to io.Writer) error {
	stream, err := r.maintenance().Snapshot(ctx, &pb.SnapshotRequest{}, client.WaitForReady)
	if err != nil {
		return r.sourceError(err)
	}
	p := term.NewProgress(r.stderr, "downloading")
	defer p.Done()
	if _, err = client.ReceiveSnapshot(to, stream, p.Update); err != nil {
		return r.sourceError(err)
	}
	return nil
}

// sendUsers replaces the cluster's users and roles with those of a snapshot.
func (r *replicator) sendUsers(ctx context.Context, from *offline.Source) error {
	_, err := r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Users{Users: from.Users()}})
	return err
}

// leases replaces the cluster's leases with those of the snapshot.
func (c *copier) leases(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	granted, err := c.from.Leases()
	if err != nil {
		return err
	}

	stale := make(map[int64]bool)
	for _, id := range st.GetLeases() {
		stale[id] = true
	}
	for _, l := range granted {
		delete(stale, l.GetId())
	}
	return c.sendLeases(ctx, c.number, granted, stale)
}

// sendLeases adds the granted leases to the cluster, and removes the stale ones.
func (r *replicator) sendLeases(ctx context.Context, number uint64, granted []*conclavepb.FollowLease, stale map[int64]bool) error {
	for part := range slices.Chunk(granted, leasesPerStep) {
		if err := r.send(ctx, &conclavepb.FollowFeed{Copy: number, Granted: part}); err != nil {
			return err
		}
	}
	if len(stale) == 0 {
		return nil
	}
	return r.send(ctx, &conclavepb.FollowFeed{Copy: number, Gone: slices.Collect(maps.Keys(stale))})
}

func (r *replicator) send(ctx context.Context, part *conclavepb.FollowFeed) error {
	part.Newest = r.progress.sourceRevision.Load()
	_, err := r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Feed{Feed: part}})
	return err
}

// records sends the records that the cluster is missing. Keys that only the cluster has are deleted
// at the first missing revision. That revision is older than the compaction that removed them at the
// source, so no client can read it.
func (c *copier) records(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	tombstoneRev := c.main + 1
	nextSub := uint32(firstTombstoneSub)
	if c.sub >= firstTombstoneSub && c.sub != lastSub { // an earlier copy was interrupted while deleting them
		tombstoneRev = c.main
		nextSub = c.sub + 1
	}

	if err := c.sendUpTo(ctx, tombstoneRev); err != nil {
		return err
	}
	if st.GetRevision() > 1 {
		if err := c.deleteStale(ctx, tombstoneRev, nextSub); err != nil {
			return err
		}
	}
	return c.sendUpTo(ctx, c.from.Revision)
}

func (c *copier) sendUpTo(ctx context.Context, last int64) error {
	for {
		records, err := c.from.Records(c.main, c.sub, last, maxStepBytes)
		if err != nil || len(records) == 0 {
			return err
		}
		if err := c.sendRecords(ctx, records); err != nil {
			return err
		}
		c.progress.update(fmt.Sprintf("Copying: revision %d of %d", c.main, c.from.Revision))
	}
}

func (c *copier) sendRecords(ctx context.Context, records []*conclavepb.FollowRecord) error {
	if err := c.send(ctx, &conclavepb.FollowFeed{Copy: c.number, Records: records}); err != nil {
		return err
	}
	last := records[len(records)-1]
	c.main, c.sub = last.GetMain(), last.GetSub()
	return nil
}

// deleteStale deletes the keys whose latest record in the cluster is no longer in the source.
func (c *copier) deleteStale(ctx context.Context, tombstoneRev int64, nextSub uint32) error {
	var stale [][]byte
	err := c.eachKey(ctx, func(k *conclavepb.FollowKey) {
		if !c.from.Has(k.GetMain(), k.GetSub()) {
			stale = append(stale, k.GetKey())
		}
	})
	if err != nil {
		return err
	}
	if len(stale) > 0 && tombstoneRev > c.from.Compacted {
		return c.divergedError("it is missing revisions up to %d that were copied from it", tombstoneRev-1)
	}

	for len(stale) > 0 {
		var records []*conclavepb.FollowRecord
		for size := 0; len(stale) > 0 && size < maxStepBytes; stale = stale[1:] {
			value, err := tombstone(stale[0])
			if err != nil {
				return err
			}
			r := &conclavepb.FollowRecord{Main: tombstoneRev, Sub: nextSub, Deleted: true, Value: value}
			records = append(records, r)
			size += recordSize(r)
			nextSub++
		}

		if err := c.sendRecords(ctx, records); err != nil {
			return err
		}
	}
	return nil
}
