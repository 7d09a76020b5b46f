package member

import (
	"errors"
	"time"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// bootstrapRetryDelay is the pause before the next attempt of bootstrapAuth.
const bootstrapRetryDelay = 50 * time.Millisecond

// bootstrapAuth creates the users and roles of Config.First in a new cluster, as the leader.
//
// They are in one entry together with the cluster version. Every member waits for that version
// before it serves requests. So the users and roles exist completely or not at all, even if a
// member dies meanwhile, and no client can have changed anything before.
//
// The entry is valid only in its leader's term. A later leader checks the state after its own
// term has begun. By then the entry either was applied or never will be. Within a term the
// leader proposes the entry again only if raft has definitely not accepted it.
func (m *Member) bootstrapAuth() {
	triedTerm := uint64(0) // 0: no proposal can be in the log
	m.repeatOnChange(func() (retryAfter time.Duration, done bool) {
		lead, _ := m.node.Leadership()
		switch {
		case m.cfg.First == nil, m.View().ClusterVersion != "":
			return 0, true
		case lead.Leader != m.cfg.ID, !m.View().Served():
			return 0, false
		case m.proposer.OpenedTerm() < lead.Term, triedTerm == lead.Term:
			return bootstrapRetryDelay, false
		}

		triedTerm = lead.Term
		err := m.proposeInitialState(lead.Term)
		if errors.Is(err, raftstore.ErrNotLeader) {
			triedTerm = 0
		}
		if err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Msg("the initial users and roles from --first-state are not committed yet")
		}
		return bootstrapRetryDelay, false
	})
}

// proposeInitialState proposes that entry for a term in which this member leads.
func (m *Member) proposeInitialState(term uint64) error {
	steps, err := m.plan(m.ctx, m.cfg.First, false)
	if err != nil {
		return err
	}

	var requests []proposal.Request
	for _, step := range steps {
		requests = append(requests, proposal.Request{Kind: kindOf(step.Request), Message: step.Request})
	}
	requests = append(requests, proposal.Request{Kind: fsm.KindClusterVersion, Message: &conclavepb.ClusterVersion{Version: version.Cluster}})

	ctx, cancel := m.withTimeout(m.ctx)
	defer cancel()
	if err := m.proposeInTerm(ctx, term, requests); err != nil {
		return err
	}

	m.cfg.Log.Info().Int("users", len(m.cfg.First.Users)).Int("roles", len(m.cfg.First.Roles)).Bool("authentication", m.cfg.First.Authentication).
		Msg("applied the initial users and roles from --first-state")
	return nil
}
