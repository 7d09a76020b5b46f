package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/client/source"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	compareInterval  = 30 * time.Minute // between comparisons of all keys
	userSyncInterval = 10 * time.Minute // for etcd 3.4, which reports no auth revision
	leaseWorkers     = 16               // concurrent TimeToLive calls
	leaseSyncFactor  = 10               // the pause after a lease sync, as a multiple of its duration
)

// A reconciler copies what events do not contain: leases, compactions and users. It also checks
// that both clusters have the same data.
type reconciler struct {
	*replicator
	leases     map[int64]bool // in the new cluster; nil if unknown
	leasesDue  time.Time
	usersDue   time.Time
	compareDue time.Time
}

// replicate sends all changes after a revision. It always returns an error.
func (r *replicator) replicate(ctx context.Context, w *source.Watch, after int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.progress.observeCopy(after)
	r.verified.set(ctx)

	var work sync.WaitGroup
	work.Go(func() { cancel(r.replicateEvents(ctx, w, after)) })
	work.Go(func() { cancel((&reconciler{replicator: r, compareDue: time.Now().Add(compareInterval)}).run(ctx)) })
	work.Wait()
	return context.Cause(ctx)
}

// run reconciles every pollInterval. It always returns an error.
func (r *reconciler) run(ctx context.Context) error {
	tick := time.Tick(pollInterval)
	for initialCopy := uint64(0); ; {
		st, err := r.status(ctx)
		if err != nil {
			return err
		}

		state := st.GetState()
		initialCopy = cmp.Or(initialCopy, state.GetCopy())
		if state.GetCopy() != initialCopy && state.GetCopy() != r.copies.Load() { // another replicator's copy, which also changed the leases
			return errStateChanged
		}

		switch state.GetPhase() {
		case conclavepb.FollowPhase_FOLLOW_PHASE_ENDED:
			return errCutOver
		case conclavepb.FollowPhase_FOLLOW_PHASE_SWITCHING:
			return r.runCutover(ctx)
		case conclavepb.FollowPhase_FOLLOW_PHASE_COPYING:
			if state.GetCopy() != r.copies.Load() {
				return errStateChanged
			}
		default:
			if err := r.syncOnce(ctx, st); err != nil {
				return err
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick:
		}
	}
}

// syncOnce runs the synchronizations that are due.
func (r *reconciler) syncOnce(ctx context.Context, st *conclavepb.FollowStatusResponse) error {
	newest, id, err := r.sourceRevision(ctx)
	if err != nil {
		return err
	}
	switch {
	case id != r.id.ClusterID: // the read may have used a different endpoint than the watch
		return fmt.Errorf("the cluster ID of %s is now %x instead of %x: specify the endpoints of the original source", &r.from, id, r.id.ClusterID)
	case newest < st.GetRevision():
		return r.divergedError("it is at revision %d, and revision %d was already copied", newest, st.GetRevision())
	}

	r.progress.observeSource(newest)
	r.progress.observeCopy(st.GetRevision())
	r.progress.show()

	if err := r.syncCompaction(ctx, st, newest); err != nil {
		return err
	}
	if start := time.Now(); start.After(r.leasesDue) {
		if err := r.syncLeases(ctx); err != nil {
			return err
		}
		r.leasesDue = time.Now().Add(leaseSyncFactor * time.Since(start))
	}
	if err := r.syncUsers(ctx, st, false); err != nil {
		return err
	}

	// Postpone the comparison while the new cluster lags far behind.
	if time.Now().After(r.compareDue) && newest-st.GetRevision() < 1000 {
		if err := r.compare(ctx); !errors.Is(err, errCompacted) { // otherwise it stays due
			r.compareDue = time.Now().Add(compareInterval)
			return err
		}
	}
	return nil
}

// syncCompaction compacts the new cluster like the source. The source does not report its compaction
// revision, so this bisects for the oldest readable one.
func (r *reconciler) syncCompaction(ctx context.Context, st *conclavepb.FollowStatusResponse, newest int64) error {
	readable := func(rev int64) (bool, error) {
		ctx, cancel := r.withTimeout(ctx)
		defer cancel()
		_, err := r.source.Get(ctx, "\x00", clientv3.WithRev(rev), clientv3.WithCountOnly())
		if errors.Is(err, rpctypes.ErrCompacted) {
			return false, nil
		}
		if err != nil {
			return false, r.sourceError(err)
		}
		return true, nil
	}

	compacted := max(st.GetCompactRevision(), 1)
	if ok, err := readable(compacted); ok || err != nil {
		return err
	}

	oldestReadable := newest
	for oldestReadable-compacted > 1 {
		middle := compacted + (oldestReadable-compacted)/2
		switch ok, err := readable(middle); {
		case err != nil:
			return err
		case ok:
			oldestReadable = middle
		default:
			compacted = middle
		}
	}

	if oldestReadable > st.GetRevision() { // not replicated yet
		return nil
	}
	return r.send(ctx, &conclavepb.FollowFeed{Compact: oldestReadable})
}

// syncLeases makes the cluster's leases match the source's.
func (r *reconciler) syncLeases(ctx context.Context) error {
	if r.leases == nil {
		st, err := r.statusOf(ctx, &conclavepb.FollowStatusRequest{Leases: true})
		if err != nil {
			return err
		}
		r.leases = make(map[int64]bool, len(st.GetLeases()))
		for _, id := range st.GetLeases() {
			r.leases[id] = true
		}
	}

	callCtx, cancel := r.withTimeout(ctx)
	defer cancel()
	list, err := r.source.Leases(callCtx)
	if err != nil {
		return r.sourceError(err)
	}

	atSource := make(map[int64]bool, len(list.Leases))
	var unknown []int64
	for _, l := range list.Leases {
		id := int64(l.ID)
		atSource[id] = true
		if !r.leases[id] {
			unknown = append(unknown, id)
		}
	}

	removed := make(map[int64]bool)
	for id := range r.leases {
		if !atSource[id] {
			removed[id] = true
		}
	}

	granted, err := r.leaseTTLs(ctx, unknown)
	if err != nil {
		return err
	}
	if err := r.sendLeases(ctx, 0, granted, removed); err != nil {
		return err
	}

	for _, l := range granted {
		r.leases[l.GetId()] = true
	}
	for id := range removed {
		delete(r.leases, id)
	}
	return nil
}

// leaseTTLs fetches the granted TTLs from the source. It omits leases that no longer exist.
func (r *replicator) leaseTTLs(ctx context.Context, ids []int64) (granted []*conclavepb.FollowLease, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var mu sync.Mutex
	var work sync.WaitGroup
	for part := range slices.Chunk(ids, max((len(ids)+leaseWorkers-1)/leaseWorkers, 1)) {
		work.Go(func() {
			for _, id := range part {
				callCtx, done := r.withTimeout(ctx)
				l, err := r.source.TimeToLive(callCtx, clientv3.LeaseID(id))
				done()
				if err != nil {
					cancel(r.sourceError(err))
					return
				}
				if l.GrantedTTL > 0 {
					mu.Lock()
					granted = append(granted, &conclavepb.FollowLease{Id: id, Ttl: l.GrantedTTL})
					mu.Unlock()
				}
			}
		})
	}

	work.Wait()
	return granted, context.Cause(ctx)
}

// syncUsers copies users and roles when they have changed at the source. If the source does not
// report changes, it copies them periodically, and at the cutover.
func (r *reconciler) syncUsers(ctx context.Context, st *conclavepb.FollowStatusResponse, atCutover bool) error {
	callCtx, cancel := r.withTimeout(ctx)
	defer cancel()

	r.observeAuthentication(st)

	// Below feature level 10, the state has no auth revision, and the cluster takes the source's as its own.
	copied := cmp.Or(st.GetState().GetAuthRevision(), st.GetAuthRevision())

	auth, err := r.source.AuthStatus(callCtx)
	switch noAuthStatus := status.Code(err) == codes.Unimplemented || errcode.Of(err) == errcode.UnknownMethod; {
	case noAuthStatus && !atCutover && time.Now().Before(r.usersDue):
		return nil
	case noAuthStatus:
		r.usersDue = time.Now().Add(userSyncInterval)
		if exist, err := r.hasUsers(ctx); !exist {
			return err
		}
	case err != nil:
		return r.sourceError(err)
	case max(auth.AuthRevision, 1) == copied && auth.Enabled == st.GetAuthEnabled():
		return nil
	}

	snap, err := r.fetchSnapshot(ctx)
	if err != nil {
		return err
	}
	defer snap.Close() //nolint:errcheck // it was only read
	return r.sendUsers(ctx, snap)
}

func (r *reconciler) hasUsers(ctx context.Context) (bool, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()
	users, err := r.source.UserList(ctx)
	if err != nil {
		return false, r.sourceError(err)
	}
	roles, err := r.source.RoleList(ctx)
	if err != nil {
		return false, r.sourceError(err)
	}
	return len(users.Users)+len(roles.Roles) > 0, nil
}
