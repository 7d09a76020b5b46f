package probe

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// decide returns what a start would do. A member decides twice: before it loads its data, and again when it has
// dialed its peers. Only then does it learn that their addresses lead to another cluster, as after a restore elsewhere.
func (p *Prober) decide() start.Step {
	s := p.survey()
	first := start.Decide(s.evidence)

	dialsPeers := first.Action == start.Resume || first.Problem.Cause == start.Rejected
	if !dialsPeers || s.ownClusterHasLeader() {
		return first
	}

	dialed := s.evidence
	dialed.Dir.Peers = p.dryRun().currentPeers(dialed)
	dialed.Running = new(start.Running)
	for _, m := range dialed.Dir.Peers {
		if reason := s.foreignReason(m); reason != "" {
			dialed.Running.ClusterMismatches = append(dialed.Running.ClusterMismatches, reason)
		}
	}

	if second := start.Decide(dialed); second.Action == start.Refuse {
		return second
	}
	return first
}

// currentPeers returns the other members, as far as they are known without the database.
func (d *dryRun) currentPeers(ev start.Evidence) []bootstrap.Member {
	if ev.Record != nil && ev.Record.Is(ev.Dir.Cluster) {
		return ev.Record.Peers
	}

	removed := d.host.Recorded().FormerMembers
	return slices.DeleteFunc(slices.Clone(ev.Dir.Peers), func(m bootstrap.Member) bool {
		return slices.Contains(removed, m.ID)
	})
}

func (s survey) ownClusterHasLeader() bool {
	return slices.ContainsFunc(s.answers, func(a doctor.Answer) bool {
		hasLeader := a.Member != nil && a.Member.Raft.GetLeader() != ""
		return hasLeader && clusterOf(a.Member).Is(s.evidence.Dir.Cluster)
	})
}

// foreignReason says how a peer's address is known to lead to another cluster, or returns "".
func (s survey) foreignReason(m bootstrap.Member) string {
	for _, p := range s.evidence.Peers {
		isMember := p.HasRun || p.Incarnation != ""
		if isMember && hasURL(m, p.URL) && !p.Is(s.evidence.Dir.Cluster) {
			return fmt.Sprintf("%s: cluster %x, incarnation %s", p.URL, p.ClusterID, cmp.Or(p.Incarnation, "unknown"))
		}
	}

	for _, a := range s.answers {
		if hasURL(m, a.URL) && errors.Is(a.Err, certificate.ErrForeign) {
			return fmt.Sprintf("%s: %v", a.URL, a.Err)
		}
	}
	return ""
}
