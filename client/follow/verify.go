package follow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/offline"
)

const (
	compareFirstPage = 64      // keys in the first page of a comparison
	compareBytes     = 2 << 20 // target size of the further pages
	compareAttempts  = 5       // comparisons that compactions may interrupt before a cutover fails
)

// divergedError returns the error for a source whose history no longer matches the copy.
func (r *replicator) divergedError(format string, args ...any) error {
	return problem.New("source-diverged", "the source %s was restored, replaced or rolled back: %s", &r.from, fmt.Sprintf(format, args...)).With(
		problem.Do("point clients back to the source, and follow it with a new, empty cluster"),
		problem.Do("keep the data of %s: it may have writes that the source has lost. To read them", &r.to).
			Run("get", "", "--prefix", "--consistency=s"))
}

// checkSource verifies the source's identity and revision against st, which was read before. It
// returns the source's revision.
func (r *replicator) checkSource(ctx context.Context, st *conclavepb.FollowStatusResponse) (int64, error) {
	callCtx, cancel := r.withTimeout(ctx)
	defer cancel()
	current, newest, err := client.Identify(callCtx, r.source, "\x00")
	if err != nil {
		return 0, r.sourceError(err)
	}

	recorded := client.Identity{ClusterID: st.GetState().GetSource(), Incarnation: st.GetState().GetIncarnation()}
	switch {
	case st.GetState() == nil:
	case recorded.ClusterID != current.ClusterID:
		return 0, fmt.Errorf("%s (%v) is not the original source, which was at %s (%v): specify that source, or a new cluster with --endpoints",
			&r.from, current, st.GetState().GetName(), recorded)
	case recorded.ReplacedBy(current):
		return 0, r.divergedError("it is %v, and the copy was taken from %v", current, recorded)
	case r.id.ClusterID != 0 && r.id.ReplacedBy(current): // a cluster below level 5 records no incarnation
		return 0, r.divergedError("it is %v, and the copy was taken from %v", current, r.id)
	case newest < st.GetRevision() && st.GetState().GetPhase() != conclavepb.FollowPhase_FOLLOW_PHASE_ENDED:
		return 0, r.divergedError("it is at revision %d, and revision %d was already copied", newest, st.GetRevision())
	}

	r.id = current
	return newest, nil
}

// compare verifies that both clusters have the same data at the newest revision that was copied.
// It returns nil only after a complete comparison, and errCompacted if a compaction prevented one.
func (r *replicator) compare(ctx context.Context) error {
	st, err := r.status(ctx)
	if err != nil {
		return err
	}
	if st.GetState().GetPhase() == conclavepb.FollowPhase_FOLLOW_PHASE_ENDED {
		return errCutOver
	}

	compared, err := r.compareHashes(ctx, st.GetRevision())
	if !compared && err == nil {
		err = r.compareKeys(ctx, st.GetRevision())
	}
	if errors.Is(err, rpctypes.ErrCompacted) {
		return errCompacted
	}
	return err
}

// compareHashes compares the whole history up to a revision. That is not possible if the clusters
// are compacted to different revisions.
func (r *replicator) compareHashes(ctx context.Context, revision int64) (compared bool, err error) {
	src, err := hashAt(ctx, r.maintenance(), revision)
	if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return false, r.sourceError(err)
	}

	dst, dstErr := hashAt(ctx, pb.NewMaintenanceClient(r.cluster.ActiveConnection()), revision)
	switch {
	case dstErr != nil && !errors.Is(dstErr, rpctypes.ErrCompacted):
		return false, r.clusterError(dstErr)
	case err != nil, dstErr != nil: // etcd 3.4 and 3.5 can read the revision of a compaction, but not hash it
		return false, nil
	case max(dst.GetCompactRevision(), 0) != max(src.GetCompactRevision(), 0): // -1 and 0 both mean none
		return false, nil
	case dst.GetHash() != src.GetHash():
		return true, r.divergedError("at revision %d its HashKV is %d, and that of the copy is %d", revision, src.GetHash(), dst.GetHash())
	}
	return true, nil
}

// hashAt returns a cluster's hash at a revision. The member that responds may not have applied a
// revision that another one reported, so it retries.
func hashAt(ctx context.Context, cluster pb.MaintenanceClient, revision int64) (hash *pb.HashKVResponse, err error) {
	err = retryUntilApplied(ctx, revision, func() error {
		hash, err = cluster.HashKV(ctx, &pb.HashKVRequest{Revision: revision}, client.WaitForReady)
		return rpctypes.Error(err)
	})
	return hash, err
}

// retryUntilApplied retries a read while the member that serves it has not applied a revision.
func retryUntilApplied(ctx context.Context, revision int64, read func() error) error {
	for deadline := time.Now().Add(source.CallTimeout); ; {
		if err := read(); !errors.Is(err, rpctypes.ErrFutureRev) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("revision %d was not applied within %v: run \"conclave endpoint status --cluster\" to find the lagging member", revision, source.CallTimeout)
		}
		if !wait.For(ctx, retryDelay/5) {
			return ctx.Err()
		}
	}
}

// compareKeys compares all keys at a revision, with their values, revisions and leases.
func (r *replicator) compareKeys(ctx context.Context, revision int64) error {
	page := func(cl *clientv3.Client, from, end string, limit int) (resp *clientv3.GetResponse, err error) {
		err = retryUntilApplied(ctx, revision, func() error {
			ctx, cancel := r.withTimeout(ctx)
			defer cancel()
			resp, err = cl.Get(ctx, from, clientv3.WithRange(end), clientv3.WithRev(revision), clientv3.WithLimit(int64(limit)), clientv3.WithSerializable())
			return err
		})
		return resp, err
	}

	for from, limit := "\x00", compareFirstPage; ; {
		dst, err := page(r.cluster, from, "\x00", limit)
		if err != nil {
			return r.clusterError(err)
		}

		end := "\x00"
		if dst.More { // etcd counts the whole range for every page, so keep the range short
			end = string(dst.Kvs[len(dst.Kvs)-1].Key) + "\x00"
		}
		src, err := page(r.source, from, end, limit)
		if err != nil {
			return r.sourceError(err)
		}

		if src.More || !slices.EqualFunc(dst.Kvs, src.Kvs, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			return r.divergedError("at revision %d its keys differ from those of the copy", revision)
		}
		if !dst.More {
			return nil
		}

		// Size the next page to about compareBytes. size starts at 1 to avoid a division by zero.
		size := 1
		for _, kv := range dst.Kvs {
			size += len(kv.Key) + len(kv.Value)
		}
		from = end
		limit = min(max(compareBytes*len(dst.Kvs)/size, 1), 1024)
	}
}

// verifySnapshot verifies a snapshot against the copy at a revision that the source has compacted, before
// the copy is changed. A key that the snapshot still has from that time must match the copy.
func (r *replicator) verifySnapshot(ctx context.Context, snapshot *offline.Source, revision int64) error {
	unmatched, err := keysAsOf(snapshot, revision)
	if err != nil {
		return err
	}

	err = r.eachKey(ctx, func(k *conclavepb.FollowKey) {
		if unmatched[string(k.GetKey())] == k.GetMain() {
			delete(unmatched, string(k.GetKey()))
		}
	})
	if err != nil || len(unmatched) == 0 {
		return err
	}

	if st, err := r.status(ctx); err != nil {
		return err
	} else if st.GetRevision() != revision {
		return errStateChanged
	}
	return r.divergedError("%d of its keys from before revision %d differ from those of the copy", len(unmatched), revision+1)
}

// keysAsOf returns the keys that existed at a revision, as far as a snapshot still has their
// records, with their modification revisions. A compaction removes the oldest records first, so
// an unfinished one does no harm.
func keysAsOf(from *offline.Source, revision int64) (map[string]int64, error) {
	keys := make(map[string]int64)
	var last *conclavepb.FollowRecord
	for {
		records, err := from.Records(last.GetMain(), last.GetSub(), revision, maxStepBytes)
		if err != nil || len(records) == 0 {
			return keys, err
		}

		for _, last = range records {
			var kv mvccpb.KeyValue
			if err := proto.Unmarshal(last.GetValue(), &kv); err != nil {
				return nil, fmt.Errorf("the source's snapshot is corrupt at revision %d: %w", last.GetMain(), err)
			}
			keys[string(kv.Key)] = last.GetMain()
			if last.GetDeleted() {
				delete(keys, string(kv.Key))
			}
		}
	}
}

// eachKey calls visit with each existing key of the copy.
func (r *replicator) eachKey(ctx context.Context, visit func(*conclavepb.FollowKey)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	list, err := r.service.Keys(ctx, &conclavepb.FollowKeysRequest{}, client.WaitForReady)
	if err != nil {
		return r.clusterError(err)
	}

	for {
		part, err := list.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return r.clusterError(err)
		}
		for _, k := range part.GetKeys() {
			visit(k)
		}
	}
}
