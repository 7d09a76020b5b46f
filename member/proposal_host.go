package member

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/member/shares"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// proposalHost is the Member as its proposal.Proposer sees it.
type proposalHost struct{ m *Member }

func (h proposalHost) CheckLevel(kind fsm.Kind) error { return h.m.checkLevel(kind) }

func (h proposalHost) TimeoutError() error { return h.m.timeoutError() }

// DiskRoom reaches zero before applying would have to wait for the disk: see maxBacklog.
func (h proposalHost) DiskRoom() (left int64, behind bool) {
	backlog := h.m.machine.Backlog()
	limit := h.m.backlogLimit
	return limit/2*3 - backlog, backlog > limit
}

func (h proposalHost) Caller(ctx context.Context) shares.Caller { return h.m.caller(ctx) }

func (h proposalHost) Forward(ctx context.Context, leader uint64, message []byte) ([]byte, error) {
	return h.m.mesh.Call(ctx, leader, kindForward, message)
}

// handleForward responds to a forwarded batch only if it fails. The follower learns of a success by applying
// the entry, and ends the call then. A response would only wake both members once more.
func (m *Member) handleForward(ctx context.Context, from uint64, payload []byte) ([]byte, error) {
	if !m.View().Served() { // see raiseRequests
		if err := m.AwaitLevel(ctx); err != nil {
			return nil, err
		}
	}

	resp, err := m.proposer.AnswerForward(ctx, from, payload)
	if err == nil {
		return nil, wait.ErrNoResponse
	}
	return resp, err
}

// RoundTrip returns the ping time to the leader or to a majority, whichever is longer. Zero means unknown.
func (h proposalHost) RoundTrip() time.Duration {
	lead, _ := h.m.node.Leadership()
	return roundTrip(h.m.mesh.Peers(), lead.Leader)
}

func roundTrip(peers []mesh.PeerStatus, leader uint64) (trip time.Duration) {
	slices.SortFunc(peers, func(a, b mesh.PeerStatus) int { return cmp.Compare(a.RTT, b.RTT) })
	for i, p := range peers {
		inNearestQuorum := leader != 0 && 2*i < len(peers)
		if p.ID == leader || inNearestQuorum {
			trip = p.RTT
		}
	}
	return trip
}

// CompleteResponse reads the parts that were left out while the request was applied, so that
// applying does not wait for them.
func (h proposalHost) CompleteResponse(ctx context.Context, deferred *kv.Deferred) error {
	defer h.m.committer.kick() // compactions may have waited for it
	defer deferred.Drop()
	err := h.m.buildResponse(ctx, h.m.cfg.RequestTimeout, deferred.Resolve)

	// The client must not repeat the request, so the response waits for the repair of a value.
	for deadline := time.Now().Add(h.m.cfg.RequestTimeout); errors.Is(err, kv.ErrNoResponse) && errors.Is(err, kv.ErrCorrupt) && time.Now().Before(deadline); {
		if !wait.For(ctx, 20*time.Millisecond) {
			break
		}
		err = h.m.buildResponse(ctx, h.m.cfg.RequestTimeout, deferred.Resolve)
	}

	// The request has been applied. ErrClosed means that an installed state replaced the
	// one to be read, and ErrTooManyRequests would tell the client that nothing happened.
	if errors.Is(err, kv.ErrClosed) || errors.Is(err, ErrTooManyRequests) {
		return ErrTimeout
	}
	return err
}

func newProposer(m *Member) *proposal.Proposer {
	return proposal.New(m.ctx, proposal.Config{ID: m.cfg.ID, RequestTimeout: m.cfg.RequestTimeout, FirstBatch: m.cfg.FirstBatch}, proposalHost{m})
}
