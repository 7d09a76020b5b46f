package api

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
)

// watchAuthorizer authorizes the watches of one stream. It authorizes each when it is created, and
// all again before anything is sent after a change of permissions. So the server never sends an
// event that came after the user lost the permission to see it.
type watchAuthorizer struct {
	authn   authenticator
	audit   *auditor // nil: nothing is recorded
	updates *kv.Stream
	// loginOnly: the client is served only while authentication is enabled; see authenticator.needsLogin.
	loginOnly bool

	mu           sync.Mutex
	enabled      bool   // whether authentication was on at the last check
	authRevision uint64 // auth revision at the last check
}

func newWatchAuthorizer(ctx context.Context, authn authenticator, audit *auditor, updates *kv.Stream) *watchAuthorizer {
	v := authn.backend.AuthView()
	return &watchAuthorizer{authn: authn, audit: audit, updates: updates, loginOnly: authn.needsLogin(ctx), enabled: v.Enabled(), authRevision: v.Revision()}
}

// create creates a watch, or returns why it was refused. The client gets a response in both cases,
// unless the watch must be retried.
func (w *watchAuthorizer) create(ctx context.Context, r *pb.WatchCreateRequest, spec kv.Watch, account *watchAccount) error {
	cost := int64(0)
	if spec.Start >= 0 { // as in etcd, a negative start revision is rejected as invalid, without authorization
		authCtx, err := w.authorize(ctx, r)
		if err == nil {
			cost = watchCost(len(spec.Key) + len(spec.End))
			err = account.add(authCtx, cost)
		}
		if err != nil {
			if !mustRetry(ctx, r, err) {
				w.updates.Refuse(err)
			}
			return err
		}
		ctx = authCtx
	}

	spec.Owner = auth.FromContext(ctx)
	spec.Made = time.Now().UnixNano()

	w.mu.Lock()
	defer w.mu.Unlock()
	id, err := w.updates.Create(r.GetWatchId(), spec)
	if err != nil {
		account.remove(cost)
		return err
	}

	created := kv.WatchReport{ID: id, Key: string(spec.Key), End: string(spec.End), Owner: spec.Owner}
	if err := w.checkStillAllowed(created, w.authn.backend.AuthView()); err != nil { // permissions have changed since authorize
		w.cancelWatch(created, err)
	}
	return nil
}

// authorize authenticates the caller of a new watch, and authorizes the watch.
func (w *watchAuthorizer) authorize(ctx context.Context, r *pb.WatchCreateRequest) (authCtx context.Context, err error) {
	record := w.audit.startRecord(methods.Lookup(pb.Watch_Watch_FullMethodName), r, time.Now())
	authCtx, err = w.authn.authenticateLongLived(ctx)
	if err == nil {
		err = w.authn.authorize(authCtx, pb.Watch_Watch_FullMethodName, r)
	}
	if err == nil {
		err = record.ensureRecordable(authCtx)
	}
	if err != nil {
		w.authn.logDenial(auth.FromContext(authCtx))
	}
	record.finish(authCtx, nil, err, toGRPC(err))
	return authCtx, err
}

// reauthorize cancels the watches that are no longer allowed.
func (w *watchAuthorizer) reauthorize() {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := w.authn.backend.AuthView()
	if v.Enabled() == w.enabled && v.Revision() == w.authRevision {
		return
	}

	w.enabled = v.Enabled()
	w.authRevision = v.Revision()
	for r := range w.updates.Watches() {
		if err := w.checkStillAllowed(r, v); err != nil { // create waits for mu, so that no other watch has the id
			w.cancelWatch(r, err)
		}
	}
}

// cancelWatch cancels a watch that is not allowed. mu is held.
func (w *watchAuthorizer) cancelWatch(r kv.WatchReport, cause error) {
	w.authn.logDenial(ownerOf(r))
	w.updates.End(r.ID, cause)
}

// ownerOf returns the user for whom a watch was created, nil for none.
func ownerOf(r kv.WatchReport) *auth.Identity {
	owner, _ := r.Owner.(*auth.Identity)
	return owner
}

// checkStillAllowed returns an error if the permissions of v do not allow a watch.
func (w *watchAuthorizer) checkStillAllowed(r kv.WatchReport, v *auth.View) error {
	if w.loginOnly && !v.Enabled() {
		return auth.ErrUserEmpty
	}
	req := &pb.WatchCreateRequest{Key: []byte(r.Key), RangeEnd: []byte(r.End)}
	return auth.Reauthorize(v, ownerOf(r), pb.Watch_Watch_FullMethodName, req, nil)
}
