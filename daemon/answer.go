package daemon

import (
	"errors"
	"net/http"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/formation"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
)

// loadConsent reads the plan to which this host consented as a founder. The other founders may still be
// waiting for that consent.
func (rep *reporter) loadConsent() {
	id := rep.host.ID
	rep.consent = formation.Status{Phase: formation.Member, Ticket: formation.Ticket{Name: id.Name, PeerURLs: id.PeerURLs}}
	r, err := formation.Load(rep.host.Dir.FormationPath())
	if err != nil {
		rep.log.Warn().Err(err).Msg("cannot read this host's consent to form the cluster")
	}

	// Report the stored consent only if its plan yields this cluster's ID.
	var ids []uint64
	for _, t := range r.Consent {
		ids = append(ids, bootstrap.MemberID(t.PeerURLs, id.Token))
	}
	if !id.Joining && bootstrap.ClusterID(ids) == id.ClusterID {
		rep.consent.Ticket = r.Ticket
		rep.consent.Plan = r.Consent
		rep.consent.Consented = true
	}
}

// handleHostStatus tells another host about this member, and passes its request to join to autopilot.
func (rep *reporter) handleHostStatus(w http.ResponseWriter, r *http.Request) {
	req, ok := host.ReadRequest(w, r)
	if !ok {
		return
	}

	id := rep.host.Recorded()
	answer := start.Answer{
		Status: rep.consent, Cluster: id.Cluster(), Member: id.MemberID, Starts: rep.host.ID.Starts, Copies: rep.gate.rejections(),
		HasRun: id.Started, Founding: !id.Started && !id.Joining, Serving: rep.isReady() && rep.leader() != 0, QuorumAt: rep.lastQuorumTime(),
		Abstains: rep.prev.damage != nil && rebuild.LogDamaged(rep.prev.damage.cause),
	}
	answer.Incarnation = rep.incarnation()
	if answer.Founding && rep.candidate != nil {
		answer.Record = rep.candidate.Record()
		answer.Revocable = rep.candidate.Revocable()
	}

	for _, e := range rep.listMembers() {
		answer.Members = append(answer.Members, bootstrap.Member{ID: e.ID, Name: e.Name, PeerURLs: e.PeerURLs})
	}

	if m := rep.running.Load(); m != nil && (req.Incarnation == "" || req.Incarnation == answer.Incarnation) {
		answer.Removed = m.View().Members.Removed(req.Member)
		answer.Leader = rep.leaderView(r.Context(), m, req)
		if req.Member == id.MemberID && req.Starts != "" && rep.isSelf(r) {
			m.SawCopy(req.Member, req.Starts)
		}
		if req.Join != nil {
			answer.Waiting, answer.Standby = rep.admit(m, r, *req.Join)
		}
	}

	host.WriteAnswer(w, answer)
}

// lastQuorumTime returns the last time at which this member's cluster is known to have had a quorum. The time of an
// applied entry qualifies, because the leader sets it before a quorum commits the entry.
func (rep *reporter) lastQuorumTime() time.Time {
	if rep.isReady() && rep.leader() != 0 {
		return time.Now()
	}
	at := rep.host.Recorded().QuorumAt
	if m := rep.running.Load(); m != nil && m.Stuck() == 0 {
		if e, ok, _ := rep.node.AppliedEntry(m.View().Applied); ok && e.Time.After(at) {
			return e.Time
		}
	}
	return at
}

// isSelf reports whether the sender of a request has this member's certificate. Without the built-in CA, that
// cannot be checked, and it returns true.
func (rep *reporter) isSelf(r *http.Request) bool {
	if r.TLS == nil || rep.security.renewer == nil {
		return true
	}
	id, err := rep.security.renewer.PeerID(*r.TLS)
	return err == nil && id == rep.host.ID.MemberID
}

// admit passes a request to join to autopilot, and returns why the host has to wait.
func (rep *reporter) admit(m *member.Member, r *http.Request, j host.Join) (waiting string, standby bool) {
	h, err := j.Host()
	state := r.TLS
	if err = errors.Join(err, rep.security.checkCandidate(state, j.HostKey), j.CheckLevel(m.View().Level)); err != nil {
		return "the cluster does not admit this host: " + err.Error(), false
	}
	h.Valid = func() bool { return rep.security.checkCandidate(state, j.HostKey) == nil }
	m.RequestJoin(h)

	if refusal := m.JoinRefusal(h); refusal != "" && m.Leader() == rep.host.ID.MemberID {
		return "autopilot does not add this host: " + refusal, false
	}
	return rep.standbyReason(m, h.Name), rep.isSurplus(h.PeerURLs)
}
