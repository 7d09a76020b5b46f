package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ErrDenied means that the caller's roles do not allow a renewal.
var ErrDenied = errors.New("may not renew it")

// A verification has the cluster's CAs, and says whether that of a certificate was replaced.
type verification struct {
	rotated         bool
	active, retired []*x509.Certificate
}

// verify is pki.CheckRenewable for a running member, which responds only if it has a quorum. The cluster would sign
// all the same if the request uses other credentials, or if authentication is disabled.
func verify(ctx context.Context, cl *clientv3.Client, cert *x509.Certificate) (v verification, err error) {
	cluster := pb.NewPKIClient(cl.ActiveConnection())
	resp, err := cluster.Verify(ctx, &pb.VerifyRequest{Certificate: cert.Raw}, client.WaitForReady)
	if status.Code(err) == codes.Unimplemented { // such a cluster can neither revoke nor rotate
		return v, nil
	}
	if err != nil {
		return v, fmt.Errorf("request a certificate from the cluster: %w", client.StripStatus(err))
	}

	var signer *pb.RunningCA
	var newest uint64
	for _, a := range resp.GetAuthorities() {
		newest = max(newest, a.GetGeneration())
		ca, err := x509.ParseCertificate(a.GetCertificate())
		switch {
		case err != nil:
			continue
		case a.GetRetired():
			v.retired = append(v.retired, ca)
		default:
			v.active = append(v.active, ca)
		}
		if cert.CheckSignatureFrom(ca) == nil {
			signer = a
		}
	}

	switch {
	case signer == nil:
		return v, certificate.ErrForeign
	case resp.GetNameless():
		return v, certificate.ErrRevoked
	case resp.GetRefusal() == "", resp.GetOnlyRetired():
	default:
		return v, certificate.ErrRevoked
	}
	v.rotated = !signer.GetPeers() && signer.GetGeneration() < newest
	return v, nil
}

// FromOldCA reports whether a rotation has replaced the CA of a client or server certificate. Errors:
// certificate.ErrRevoked, certificate.ErrForeign.
func FromOldCA(ctx context.Context, cl *clientv3.Client, cert *x509.Certificate) (bool, error) {
	v, err := verify(ctx, cl, cert)
	return v.rotated, err
}

// checkRights returns an error that wraps ErrDenied if no role of the caller allows a request. Unlike an
// attempt, it leaves no denial in the audit log. It does not check the limits of a right to issue.
func checkRights(ctx context.Context, cl *clientv3.Client, r certificate.Request) error {
	state, err := cl.AuthStatus(ctx)
	if err != nil || !state.Enabled {
		return err
	}

	caller, err := pb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &pb.AccessCheckRequest{}, client.WaitForReady)
	if err != nil {
		return client.StripStatus(err)
	}
	user := caller.GetUser()
	if !caller.GetExists() {
		return fmt.Errorf("the caller %w, because it is not a user of the cluster%s", ErrDenied, replacementAdvice(r))
	}

	grants, err := client.GrantsOf(ctx, cl, user)
	if err != nil || grants.Root {
		return err
	}

	ownCert := r.Profile == certificate.ProfileClient && r.CN == user
	allows := func(right string) bool {
		return (ownCert && right == auth.Renew) || auth.Covers(right, client.IssueRequest(r))
	}
	switch {
	case r.Lifetime > certificate.ClientLifetime:
		return fmt.Errorf("user %q %w: %s%s", user, ErrDenied, client.LongLifetimeRule, replacementAdvice(r))
	case slices.ContainsFunc(grants.Rights, allows):
		return nil
	case ownCert:
		return fmt.Errorf("user %q %w without the right renew; an administrator can grant that with: %s",
			user, ErrDenied, "conclave role grant-right ROLE renew")
	}
	return fmt.Errorf("user %q %w without a right to issue %s certificates for %q", user, ErrDenied, r.Profile, r.CN)
}

func replacementAdvice(r certificate.Request) string {
	if r.Profile != certificate.ProfileClient {
		return ""
	}
	return "; an administrator can replace the certificate with: conclave " + term.ShellJoin(client.ReplacementArgs(r.CN, r.Lifetime))
}
