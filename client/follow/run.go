package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	retryDelay   = 500 * time.Millisecond
	maxStepBytes = 512 << 10   // of records in one step: a third of the members' default request limit
	pollInterval = time.Second // for changes that produce no events
)

var (
	errCutOver = errors.New("the cutover is complete")
	// errStateChanged: the cluster is not in the expected state, usually because of another replicator.
	errStateChanged = errors.New("another replicator changed the cluster's state")
	errNoSpace      = errors.New("the new cluster is out of space: restart its members with a higher --quota-backend-bytes")
	errCompacted    = errors.New("the source compacted revisions that were not replicated yet")
)

// run replicates until the cutover is complete, ctx is canceled, or a permanent error occurs.
func (r *replicator) run(ctx context.Context) error {
	lastErr := ""
	for {
		err := r.advance(ctx)
		switch {
		case ctx.Err() != nil:
			return fmt.Errorf("%w; run the command again to resume", source.ErrStopped)
		case errors.Is(err, errCutOver):
			r.progress.printf("Cutover complete: this cluster has replaced %s.", &r.from)
			return nil
		case err == nil:
			continue
		case errors.Is(err, errStateChanged):
		case !r.isRetryable(err):
			return err
		case lastErr != err.Error():
			lastErr = err.Error()
			r.progress.fprintf(r.stderr, "Warning: %v; retrying", err)
		}

		wait.For(ctx, retryDelay)
	}
}

func (r *replicator) isRetryable(err error) bool {
	if client.IsUnavailable(err) || errors.Is(err, errCompacted) || errors.Is(err, errNoSpace) {
		return true
	}
	code := errcode.Of(err) // these two errors can arrive without their gRPC code
	return code == errcode.TooManyRequests || code == errcode.NoLeader
}

// advance resumes from the cluster's state, for as long as one watch stream to the source lasts. It
// returns nil when the caller must call it again immediately.
func (r *replicator) advance(ctx context.Context) error {
	opened := false
	err := source.WithWatch(ctx, r.source, "", func(ctx context.Context, w *source.Watch) error {
		opened = true
		return r.advanceOn(ctx, w)
	})
	if opened {
		return err
	}
	if st, _ := r.status(ctx); r.id.ClusterID != 0 && st.GetState().GetPhase() == conclavepb.FollowPhase_FOLLOW_PHASE_ENDED {
		return errCutOver // the source was shut down after the cutover
	}
	return r.sourceError(err)
}

func (r *replicator) advanceOn(ctx context.Context, w *source.Watch) error {
	st, err := r.startFollowing(ctx)
	if err != nil {
		return err
	}
	if st.GetState().GetPhase() == conclavepb.FollowPhase_FOLLOW_PHASE_COPYING {
		if err := r.copy(ctx, st); err != nil {
			return err
		}
		if st, err = r.status(ctx); err != nil {
			return err
		}
		r.observeAuthentication(st)
	}

	// The source may have been replaced since the last connection. Replicate nothing from it, and
	// relay no write to it, until its history is known to match.
	if err = r.compare(ctx); err == nil {
		err = r.replicate(ctx, w, st.GetRevision())
	}
	if !errors.Is(err, errCompacted) {
		return err
	}

	latest, err := r.status(ctx)
	if err != nil || latest.GetRevision() > st.GetRevision() { // there was progress, so the gap may be closed
		return err
	}
	r.progress.printf("The source compacted revisions that were not replicated yet; downloading a new snapshot")
	return r.copy(ctx, latest)
}

// startFollowing makes the cluster follow the source, unless it already does.
func (r *replicator) startFollowing(ctx context.Context) (*conclavepb.FollowStatusResponse, error) {
	st, err := r.status(ctx)
	if err != nil {
		return nil, err
	}
	r.observeAuthentication(st)

	if _, err := r.checkSource(ctx, st); err != nil {
		return nil, err
	}
	if st.GetState().GetPhase() == conclavepb.FollowPhase_FOLLOW_PHASE_ENDED {
		return nil, cmp.Or(r.checkFence(ctx, st.GetClusterId()), errCutOver)
	}
	if st.GetState() == nil {
		if err := r.rejectSameCluster(ctx, st); err != nil {
			return nil, err
		}
		r.progress.printf("Replicating from %s (%v)", &r.from, r.id)
	}
	return r.proposeStep(ctx, &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Begin{Begin: &conclavepb.FollowBegin{Name: r.from.String(), Incarnation: r.id.Incarnation}}})
}

// observeAuthentication warns if the new cluster's authentication was disabled since the previous call.
func (r *replicator) observeAuthentication(st *conclavepb.FollowStatusResponse) {
	wasEnabled := r.authEnabled.Swap(st.GetAuthEnabled())
	if wasEnabled && !st.GetAuthEnabled() {
		r.progress.fprintf(r.stderr, "Warning: authentication is now disabled on %s, as it is on the source: "+
			"any client that can connect has full access; enable it after the cutover", &r.to)
	}
}

func (r *replicator) rejectSameCluster(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	if r.id.ClusterID != st.GetClusterId() {
		return nil
	}
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	same, err := client.SameCluster(ctx, r.source, r.cluster, "\x00")
	if err != nil || !same {
		return err
	}
	return client.ConfigErrorf("%s and %s belong to the same cluster: pass the source as the argument, and the new cluster with --endpoints",
		&r.from, &r.to)
}

// sourceRevision returns the source's current revision and cluster ID.
func (r *replicator) sourceRevision(ctx context.Context) (revision int64, id uint64, err error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	resp, err := r.source.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithLimit(1), clientv3.WithKeysOnly())
	if err != nil {
		return 0, 0, r.sourceError(err)
	}
	return resp.Header.Revision, resp.Header.ClusterId, nil
}

// sourceError attributes an error to the source, and adds a remedy if one is known.
func (r *replicator) sourceError(err error) error {
	switch {
	case isDenied(err):
		return r.from.Wrap(fmt.Errorf("%w: --source-user must be root, or another user with the root role", err))
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return r.from.Wrap(fmt.Errorf("%w: authentication is enabled: specify --source-user root and --source-password-file", err))
	}
	return r.from.Wrap(err)
}

func (r *replicator) status(ctx context.Context) (*conclavepb.FollowStatusResponse, error) {
	return r.statusOf(ctx, &conclavepb.FollowStatusRequest{})
}

func (r *replicator) statusOf(ctx context.Context, req *conclavepb.FollowStatusRequest) (*conclavepb.FollowStatusResponse, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	st, err := r.service.Status(ctx, req, client.WaitForReady)
	return st, r.clusterError(err)
}

// proposeStep sends one step to the cluster. It retries when the outcome is unknown.
func (r *replicator) proposeStep(ctx context.Context, s *conclavepb.FollowStep) (*conclavepb.FollowStatusResponse, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	s.Source = r.id.ClusterID
	for {
		st, err := r.service.Step(ctx, s, client.WaitForReady)
		if err == nil || !client.IsUnavailable(err) || ctx.Err() != nil {
			return st, r.clusterError(err)
		}
		wait.For(ctx, retryDelay/5)
	}
}

// clusterError translates an error of the new cluster, and adds a remedy if one is known.
func (r *replicator) clusterError(err error) error {
	to := &r.to
	code := errcode.Of(err)

	switch st := status.Convert(err); {
	case err == nil:
		return nil
	case code == errcode.NoSpace:
		return errNoSpace
	case st.Code() == codes.Aborted:
		return errStateChanged
	case st.Code() == codes.Unimplemented:
		return fmt.Errorf("%s cannot follow another cluster, because it is not conclave: specify a new conclave cluster with --endpoints", to)
	case code == problem.FollowNotEmpty:
		return fmt.Errorf("%s is not empty, and only an empty cluster can follow another one: specify a new cluster with --endpoints", to)
	case code == problem.FollowsOther:
		return fmt.Errorf("%s follows or has followed a cluster other than %s: specify that source, or a new cluster with --endpoints", to, &r.from)
	case code == problem.FollowEnded:
		return errCutOver
	case st.Code() == codes.PermissionDenied, isDenied(err), errors.Is(rpctypes.Error(err), rpctypes.ErrUserEmpty):
		return fmt.Errorf("%s: %w: --user must be root, or another user with the root role (without --user, the user of --cert applies, and a new cluster with the built-in CA needs root's certificate); once the copy has started, the source's users and passwords apply", to, client.StripStatus(err))
	}
	return err
}
