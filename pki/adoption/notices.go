package adoption

import (
	"fmt"
	"strings"

	"github.com/conclave-kv/conclave/internal/health"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Notices returns what status and doctor say about a member during and after an adoption. Every user can read
// them, so they name no client.
func (s *Service) Notices() (all []*pb.Notice) {
	add := func(c health.Condition) { all = append(all, c.Notice()) }
	r := s.host.Describe()
	for _, warning := range r.GetWarnings() {
		add(health.OldClients.Text(warning))
	}

	if !s.adopted() {
		add(s.progress())
		return all
	}

	old := r.GetOldAccess()
	if urls := old.GetHttpUrls(); len(urls) > 0 {
		add(health.PlaintextClients.New(health.Args{"urls": strings.Join(urls, ", ")}))
	}
	if old.GetAnonymous() {
		add(health.AnonymousClients.New(nil))
	}
	if cas := old.GetClientCas(); len(cas) > 0 {
		add(health.OldClients.Text("accepts certificates of the old client CA (" + strings.Join(cas, "; ") +
			"), which only --client-crl-file revokes"))
	}
	if len(old.GetServerCas()) > 0 {
		add(health.OldClients.Text("presents the old server certificate, so ca.pem includes the old CA"))
	}
	return all
}

// progress says which members have proved this member's secret, and what the next step is.
func (s *Service) progress() health.Condition {
	c := s.host.Cluster()
	var missing []string
	for _, m := range c.Members {
		if m.ID != s.self && !s.peers.Proved(m.ID) {
			missing = append(missing, m.Name)
		}
	}

	text := fmt.Sprintf("%d of %d members are ready", len(c.Members)-len(missing), len(c.Members))
	if s.host.Phase() == pb.MemberAdoption_CLOSED {
		text += "; the adoption has begun and cannot be undone"
	}

	args := health.Args{"progress": text, "step": "create the CAs"}
	if len(missing) > 0 {
		args["progress"] = text + "; waiting for " + strings.Join(missing, ", ") + " to run with --adopt-ca and the same cluster secret"
		args["step"] = ""
	}
	return health.AdoptionUnfinished.New(args)
}
