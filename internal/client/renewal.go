package client

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// ErrRenewalDenied means that the caller's roles do not allow a renewal.
var ErrRenewalDenied = errors.New("may not renew it")

// LongLifetimeRule explains why no right allows a request for more than certificate.ClientLifetime.
const LongLifetimeRule = "a lifetime of more than 90 days requires the role root"

// IssueRequest returns the request with which a cluster signs r.
func IssueRequest(r certificate.Request) *pb.IssueRequest {
	return &pb.IssueRequest{
		Profile: string(r.Profile), Cn: r.CN, Hosts: r.Hosts, Csr: r.CSR, LifetimeSeconds: int64(r.Lifetime / time.Second),
	}
}

// CheckRenewable is pki.CheckRenewable for a running member, which responds only if it has a quorum. The cluster
// would sign all the same if the request uses other credentials, or if authentication is disabled.
func CheckRenewable(ctx context.Context, cl *clientv3.Client, cert *x509.Certificate) error {
	_, err := FromOldCA(ctx, cl, cert)
	return err
}

// FromOldCA reports whether a rotation has replaced the CA of a client or server certificate. Its error is that of
// CheckRenewable, so a revoked certificate is never reported.
func FromOldCA(ctx context.Context, cl *clientv3.Client, cert *x509.Certificate) (bool, error) {
	cluster := pb.NewPKIClient(cl.ActiveConnection())
	resp, err := cluster.Verify(ctx, &pb.VerifyRequest{Certificate: cert.Raw}, WaitForReady)
	if status.Code(err) == codes.Unimplemented { // such a cluster can neither revoke nor rotate
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("request a certificate from the cluster: %w", StripStatus(err))
	}

	var signer *pb.RunningCA
	var newest uint64
	for _, a := range resp.GetAuthorities() {
		newest = max(newest, a.GetGeneration())
		if ca, err := x509.ParseCertificate(a.GetCertificate()); err == nil && cert.CheckSignatureFrom(ca) == nil {
			signer = a
		}
	}
	rotated := !signer.GetPeers() && signer.GetGeneration() < newest

	switch {
	case signer == nil:
		return false, certificate.ErrForeign
	case resp.GetNameless():
		return false, certificate.ErrRevoked
	case resp.GetRefusal() == "", resp.GetOnlyRetired():
		return rotated, nil
	case signer.GetRetired() && listedAsValid(ctx, cluster, cert):
		return rotated, nil // versions before 0.4.0 do not set only_retired
	}
	return false, certificate.ErrRevoked
}

// listedAsValid reports whether the inventory has a certificate, and no revocation of it.
func listedAsValid(ctx context.Context, cluster pb.PKIClient, cert *x509.Certificate) bool {
	list, _ := cluster.List(ctx, &pb.ListRequest{}, WaitForReady) // without the list, the member's refusal stands
	return slices.ContainsFunc(list.GetCertificates(), func(r *pb.CertificateRecord) bool {
		same := r.GetSerial() == cert.SerialNumber.Text(16) && r.GetSubject() == cert.Subject.CommonName
		return same && r.GetRevoked() == 0 && !r.GetNameless()
	})
}

// CheckMayRenew returns an error that wraps ErrRenewalDenied if no role of the caller allows a request. Unlike an
// attempt, it leaves no denial in the audit log. It does not check the limits of a right to issue.
func CheckMayRenew(ctx context.Context, cl *clientv3.Client, r certificate.Request) error {
	state, err := cl.AuthStatus(ctx)
	if err != nil || !state.Enabled {
		return err
	}

	caller, err := pb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &pb.AccessCheckRequest{}, WaitForReady)
	if err != nil {
		return StripStatus(err)
	}
	user := caller.GetUser()
	if !caller.GetExists() {
		return fmt.Errorf("the caller %w, because it is not a user of the cluster", ErrRenewalDenied)
	}

	grants, err := GrantsOf(ctx, cl, user)
	if err != nil || grants.Root {
		return err
	}

	ownCert := r.Profile == certificate.ProfileClient && r.CN == user
	allows := func(right string) bool {
		return (ownCert && right == auth.Renew) || auth.Covers(right, IssueRequest(r))
	}
	switch {
	case r.Lifetime > certificate.ClientLifetime:
		return fmt.Errorf("user %q %w: %s", user, ErrRenewalDenied, LongLifetimeRule)
	case slices.ContainsFunc(grants.Rights, allows):
		return nil
	case ownCert:
		return fmt.Errorf("user %q %w without the right renew; an administrator can grant that with: %s",
			user, ErrRenewalDenied, "conclave role grant-right ROLE renew")
	}
	return fmt.Errorf("user %q %w without a right to issue %s certificates for %q", user, ErrRenewalDenied, r.Profile, r.CN)
}
