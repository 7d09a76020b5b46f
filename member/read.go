package member

import (
	"cmp"
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// awaitReadable returns when a read may be served from this member's own state.
func (m *Member) awaitReadable(ctx context.Context, serializable bool) error {
	if err := m.Shown(ctx); err != nil {
		return err
	}
	if !serializable {
		return m.linearize(ctx)
	}

	if !auth.IsMember(ctx) { // a liveness probe does not care how current the state is
		m.readersUntil.Store(int64(time.Since(m.created) + readerTimeout))
	}
	return m.requireLeaderContact(ctx)
}

// readerTimeout is for how long after a serializable read a member expects another one.
const readerTimeout = time.Minute

// hasSerializableReaders reports whether a client has made a serializable read within readerTimeout.
func (m *Member) hasSerializableReaders() bool {
	return time.Since(m.created) < time.Duration(m.readersUntil.Load())
}

// linearize returns when this member's state contains everything that any member acknowledged
// before the call. Without a leader it returns an error after the request timeout, so that a client
// without a deadline can ask another member.
func (m *Member) linearize(ctx context.Context) error {
	err := m.node.ReadIndex(ctx)
	switch {
	case err == nil:
		return nil
	case m.ctx.Err() != nil:
		return ErrStopped
	case ctx.Err() != nil:
		return contextError(ctx)
	default:
		return m.timeoutError()
	}
}

// linearizeWithTimeout is linearize for a caller whose ctx may have no deadline.
func (m *Member) linearizeWithTimeout(ctx context.Context) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	return m.linearize(ctx)
}

// leaderContactTimeouts is for how many election timeouts a member that has lost contact with the leader still
// serves reads from its own state while authentication is enabled.
const leaderContactTimeouts = 10

// requireLeaderContact refuses a serializable read when authentication is on and this member
// has had no contact to a leader for leaderContactTimeouts. The caller may have lost its permissions
// meanwhile. Error: ErrNoLeader.
func (m *Member) requireLeaderContact(ctx context.Context) error {
	if !m.View().Auth.Enabled() || auth.IsMember(ctx) {
		return nil
	}
	if m.node.Silence() > leaderContactTimeouts*cmp.Or(m.cfg.ElectionTimeout, DefaultElectionTimeout) {
		return ErrNoLeader
	}
	return nil
}

// read calls serve with the newest view. The same view decides whether the caller may read. read tries again
// with a newer view if an installed snapshot replaced the view's file meanwhile, or a compaction removed the
// revision. If the client asked for a compacted revision, the newer view refuses it too, and the loop ends.
func read[T any](m *Member, serve func(*fsm.View) (T, error)) (resp T, err error) {
	for {
		v := m.View()
		if v.Following.Copying() {
			return resp, ErrCopying
		}
		resp, err = serve(v)
		closed := errors.Is(err, kv.ErrClosed) && m.View().KV != v.KV
		compacted := errors.Is(err, kv.ErrCompacted) && m.View().KV.CompactRev() != v.KV.CompactRev()
		if !closed && !compacted {
			return resp, err
		}
	}
}

// readWithBudget is read with a bound on the memory that the response takes.
func readWithBudget[T any](ctx context.Context, m *Member, serve func(*fsm.View, *kv.Budget) (T, error)) (resp T, err error) {
	err = withinMemory(ctx, m, func(budget *kv.Budget) error {
		resp, err = read(m, func(v *fsm.View) (T, error) { return serve(v, budget) })
		return err
	})
	return resp, err
}

// fillHeader completes a response header whose revision the key-value store has set.
func (m *Member) fillHeader(h *pb.ResponseHeader) {
	h.ClusterId = m.cfg.ClusterID
	h.MemberId = m.cfg.ID
	h.RaftTerm = m.node.Term()
}
