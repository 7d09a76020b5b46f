package cert

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// remainingAccessError returns an error if the holder of a revoked certificate keeps its access. Other certificates
// of its user may be renewals for the same key. The command does not revoke those, because that could lock out root or an
// API server permanently.
func remainingAccessError(s *session.Session, resp *pb.RevokeResponse) error {
	var ways []string
	var steps []problem.Remedy
	for _, rule := range resp.GetLoginRules() { // first, or they would replace the revoked certificates
		ways = append(ways, fmt.Sprintf("login rule %q", rule))
		steps = append(steps, problem.Do("to stop all logins through %q, remove that rule", rule).Run("login-rule", "remove", rule))
	}

	others := resp.GetStillValid()
	if len(others) > 0 && others[0].GetProfile() == string(certificate.ProfileClient) {
		ways = append(ways, fmt.Sprintf("%s of user %q", printing.Count(len(others), "other valid certificate"), others[0].GetSubject()))
		steps = append(steps, revokeUserRemedy(s, others))
	}

	if len(ways) == 0 {
		return nil
	}
	return problem.New("access-remains", "the revocation has taken effect, but access remains through %s", strings.Join(ways, " and ")).
		With(steps...).With(problem.Do("if that is what you want, nothing is left to do; with --only, the command exits with 0"))
}

// revokeUserRemedy names the command that revokes certificates, which are those of one user.
func revokeUserRemedy(s *session.Session, certificates []*pb.CertificateRecord) problem.Remedy {
	user := certificates[0].GetSubject()
	ownSerial := preview.OwnSerial(s)
	isOwn := func(c *pb.CertificateRecord) bool { return c.GetSerial() == ownSerial }
	if user == auth.Root || slices.ContainsFunc(certificates, isOwn) {
		return problem.Do("if the key is lost or stolen, revoke all of the user's certificates; that can lock you out, so see the effect first").
			Run("cert", "revoke", "--user", user, "--dry-run")
	}
	return problem.Do("if the key is lost or stolen, revoke all of the user's certificates").Run("cert", "revoke", "--user", user)
}

// unmatchedError returns the error for a user of whom the cluster knows nothing. That is usually a
// typing error, but a member that does not respond may have a certificate to report.
func unmatchedError(ctx context.Context, s *session.Session, cl *clientv3.Client, user string) error {
	var known []string
	if state, err := preview.State(s, cl); err == nil { // otherwise the error only lacks its suggestion
		known = state.Names()
	}

	recorded := "The revocation was still recorded, in case a certificate for that name was issued offline"
	if list, err := cl.MemberList(ctx); err == nil {
		if unresponsive := client.Unresponsive(cl, list.Members, 0); len(unresponsive) > 0 {
			recorded += ", or by a member that does not respond: " + strings.Join(unresponsive, ", ")
		}
	}
	return fmt.Errorf("%w\n%s", unknownNameError(user, known), recorded)
}

func unknownNameError(user string, known []string) error {
	return fmt.Errorf("no certificate, join token or user is named %q%s", user, typed.DidYouMean(user, "", known))
}
