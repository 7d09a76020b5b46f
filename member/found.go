package member

import (
	"time"

	"github.com/conclave-kv/conclave/internal/base/version"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// openRetryDelay is the pause between two attempts of openCluster, unless the state or the leader changes first.
const openRetryDelay = time.Second

// isOpen reports whether a cluster has what every member waits for before it admits clients: a feature level at
// which it serves, and the cluster version.
func isOpen(view *fsm.View) bool { return view.Served() && view.ClusterVersion != "" }

// openCluster runs until the cluster is open.
func (m *Member) openCluster() {
	m.repeatOnChange(func() (retryAfter time.Duration, done bool) {
		var err error
		lead, _ := m.node.Leadership()
		switch view := m.View(); {
		case isOpen(view):
			return 0, true
		case lead.Leader == m.cfg.ID:
			err = m.openAsLeader(lead.Term)
		case m.mayRaiseAsFollower(view):
			err = m.raiseAsFollower()
		}

		if err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Msg("failed to commit the feature level or the initial state; retrying")
		}
		return openRetryDelay, false
	})
}

// openAsLeader raises the feature level, and gives a new cluster the users and roles of Config.First and its cluster
// version. All of that is one entry. So the users exist completely or not at all, even if a member dies meanwhile,
// and no client can have changed anything before.
//
// The entry is valid only in the given term. A later leader reads the state after its own term has begun, and by
// then the entry either was applied or never will be.
func (m *Member) openAsLeader(term uint64) error {
	if err := m.linearizeWithTimeout(m.ctx); err != nil {
		return err
	}
	before := m.View()
	if isOpen(before) {
		return nil
	}

	var requests []proposal.Request
	level := before.Level
	if !before.Served() {
		level = raiseTarget(before, m.mesh.Peers(), m.level())
		requests = m.raiseRequests(before, level)
	}
	if before.ClusterVersion == "" {
		founding, err := m.foundingRequests(level)
		if err != nil {
			return err
		}
		requests = append(requests, founding...)
	}

	// Without a timeout, no second entry follows while the outcome of this one is unknown.
	if err := m.proposeInTerm(m.ctx, term, requests); err != nil {
		return err
	}
	m.logOpening(before, m.View())
	return nil
}

// foundingRequests returns the requests that begin a new or restored cluster at a feature level.
func (m *Member) foundingRequests(level uint32) ([]proposal.Request, error) {
	var requests []proposal.Request
	if m.cfg.First != nil {
		steps, err := m.plan(m.ctx, m.cfg.First, false, level)
		if err != nil {
			return nil, err
		}
		for _, step := range steps {
			requests = append(requests, proposal.Request{Kind: kindOf(step.Request), Message: step.Request})
		}
	}

	clusterVersion := &conclavepb.ClusterVersion{Version: version.Cluster}
	return append(requests, proposal.Request{Kind: fsm.KindClusterVersion, Message: clusterVersion}), nil
}

func (m *Member) logOpening(before, after *fsm.View) {
	if after.Level > before.Level {
		m.logRaised(after.Level)
	}
	if first := m.cfg.First; first != nil && before.ClusterVersion == "" {
		m.cfg.Log.Info().Int("users", len(first.Users)).Int("roles", len(first.Roles)).Bool("authentication", first.Authentication).
			Msg("applied the initial users and roles")
	}
}
