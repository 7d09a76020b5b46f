package cert

import (
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// secretNotice returns the member's message about a cluster secret that has expired or soon will, or "".
func secretNotice(s *session.Session, cl *clientv3.Client) string {
	ctx, cancel := s.Timeout()
	defer cancel()
	report, _ := pb.NewDebugClient(cl.ActiveConnection()).Raft(ctx, &pb.RaftReportRequest{}) // optional

	for _, n := range report.GetNotices() {
		if n.GetCode() == string(health.SecretExpiring.Code) {
			return term.Escape(health.FromNotice(n).Message)
		}
	}
	return ""
}

// secretState says whether the cluster secret admits hosts. created is the formatted t.Secret, and notice is from
// secretNotice. The first secret is older than t.Secret, which is when the cluster formed, so it can expire sooner
// than that date implies.
func secretState(t *pb.TrustResponse, created, notice string, now time.Time) string {
	latestExpiry := time.Unix(t.GetSecret(), 0).Add(certificate.CALifetime)
	switch {
	case !now.Before(latestExpiry):
		return "expired, created " + created + "; replace it (conclave cluster-secret rotate --out cluster.secret.new)"
	case notice != "":
		return "created " + created + "; " + notice
	}
	return "accepted for joining, created " + created
}
