package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	maxCutoverLag       = 10_000                // revisions that may be missing when a cutover starts
	cutoverPollInterval = 20 * time.Millisecond // while waiting for the last revisions
)

// cutOver makes the cluster replace the source, or resumes an interrupted cutover.
func (r *replicator) cutOver(ctx context.Context, force bool) error {
	st, err := r.status(ctx)
	if err != nil {
		return err
	}

	switch st.GetState().GetPhase() {
	case conclavepb.FollowPhase_FOLLOW_PHASE_UNSPECIFIED:
		return fmt.Errorf("%s is not following a cluster: run \"conclave follow %s\" first, and leave it running", &r.to, &r.from)
	case conclavepb.FollowPhase_FOLLOW_PHASE_COPYING:
		if st.GetState().GetThen() == conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING {
			break
		}
		return errors.New("the source is still being copied: wait until \"conclave follow\" reports that it has caught up")
	case conclavepb.FollowPhase_FOLLOW_PHASE_LEVEL:
		if err := r.checkCutover(ctx, st, force); err != nil {
			return err
		}
		if _, err := r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Switch{Switch: &conclavepb.FollowSwitch{}}}); err != nil {
			return err
		}
	}

	if err := r.run(ctx); err != nil {
		return err
	}
	if err := r.checkFence(ctx, st.GetClusterId()); err != nil {
		return err
	}

	r.progress.printf("%s now rejects writes. To roll back, provided that nothing was written to the new cluster: stop its members, run\n"+
		"\"etcdctl --endpoints %s alarm disarm\", and point the clients back to the source. With authentication, run it as root.", &r.from, &r.from)
	return nil
}

func (r *replicator) checkCutover(ctx context.Context, st *conclavepb.FollowStatusResponse, force bool) error {
	newest, err := r.checkSource(ctx, st)
	if err != nil {
		return err
	}
	if newest-st.GetRevision() > maxCutoverLag {
		return fmt.Errorf("the copy is %d revisions behind the source: wait until \"conclave follow\" reports that it has caught up", newest-st.GetRevision())
	}

	err = r.compare(ctx)
	for try := 1; errors.Is(err, errCompacted) && try < compareAttempts && wait.For(ctx, retryDelay); try++ {
		err = r.compare(ctx)
	}
	if errors.Is(err, errCompacted) {
		return fmt.Errorf("cannot compare the copy with the source, which has compacted the copy's revision: the cutover was not started; "+
			"make sure that \"conclave follow %s\" is running and has caught up", &r.from)
	}
	if err != nil {
		return err
	}

	if !force {
		if err := r.checkOtherClients(ctx); err != nil {
			return err
		}
	}
	return r.refreshLeaseTTLs(ctx)
}

// checkFence verifies that the source has the alarm that makes it reject writes.
func (r *replicator) checkFence(ctx context.Context, cluster uint64) error {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	resp, err := r.maintenance().Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET}, client.WaitForReady)
	if err != nil {
		return fmt.Errorf("the cutover is complete, but it is unknown whether the source rejects writes: %w", r.sourceError(rpctypes.Error(err)))
	}
	if !slices.ContainsFunc(resp.GetAlarms(), func(a *pb.AlarmMember) bool {
		return a.GetAlarm() == pb.AlarmType_CORRUPT && a.GetMemberID() == cluster
	}) {
		return fmt.Errorf("the cutover is complete, but %s accepts writes again: its alarm was disarmed, or it was restored; stop the cluster that clients must not use", &r.from)
	}
	return nil
}

// refreshLeaseTTLs fetches the TTLs of all leases again, because a lease may have been revoked and
// granted again with the same ID.
func (r *replicator) refreshLeaseTTLs(ctx context.Context) error {
	st, err := r.statusOf(ctx, &conclavepb.FollowStatusRequest{Leases: true})
	if err != nil {
		return err
	}
	granted, err := r.leaseTTLs(ctx, st.GetLeases())
	if err != nil {
		return err
	}
	return r.sendLeases(ctx, 0, granted, nil)
}

// fence makes the source reject writes, and returns its final revision. The alarm has the ID of the
// new cluster as its member ID.
func (r *replicator) fence(ctx context.Context, cluster uint64) (last int64, err error) {
	callCtx, cancel := r.withTimeout(ctx)
	defer cancel()
	resp, err := r.maintenance().Alarm(callCtx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: cluster, Alarm: pb.AlarmType_CORRUPT}, client.WaitForReady)
	if err != nil {
		return 0, r.sourceError(rpctypes.Error(err))
	}
	if last = resp.GetHeader().GetRevision(); last == 0 { // etcd 3.4 omits it
		last, _, err = r.sourceRevision(ctx)
	}
	return last, err
}

// runCutover fences the source, and waits until events have replicated its final revision. It always
// returns an error.
func (r *reconciler) runCutover(ctx context.Context) error {
	finalRevision := int64(0)
	for {
		st, err := r.status(ctx)
		if err != nil {
			return err
		}
		if st.GetState().GetPhase() != conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING {
			return errStateChanged
		}

		if finalRevision == 0 || st.GetRevision() > finalRevision {
			if finalRevision, err = r.fence(ctx, st.GetClusterId()); err != nil {
				return err
			}
			r.progress.observeSource(finalRevision)
		}
		if st.GetRevision() == finalRevision {
			return r.finishCutover(ctx, st, finalRevision)
		}

		if !wait.For(ctx, cutoverPollInterval) {
			return ctx.Err()
		}
	}
}

// finishCutover replicates what events do not contain, and ends the replication.
func (r *reconciler) finishCutover(ctx context.Context, st *conclavepb.FollowStatusResponse, last int64) error {
	if err := r.syncCompaction(ctx, st, last); err != nil {
		return err
	}
	r.leases = nil // another replicator may have changed them
	if err := r.syncLeases(ctx); err != nil {
		return err
	}
	if err := r.syncUsers(ctx, st, true); err != nil {
		return err
	}
	if _, err := r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_End{End: &conclavepb.FollowEnd{Revision: last}}}); err != nil {
		return err
	}
	return errCutOver
}
