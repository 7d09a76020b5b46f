package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// LongLifetimeRule explains why no right allows a request for more than certificate.ClientLifetime.
const LongLifetimeRule = "a lifetime of more than 90 days requires the role root"

// ErrNotMember is the error of RequireMember.
var ErrNotMember = errors.New("the server is not a member with a certificate from the built-in CA")

// IssueRequest returns the request with which a cluster signs r.
func IssueRequest(r certificate.Request) *pb.IssueRequest {
	return &pb.IssueRequest{
		Profile: string(r.Profile), Cn: r.CN, Hosts: r.Hosts, Csr: r.CSR, LifetimeSeconds: int64(r.Lifetime / time.Second),
	}
}

// IssueError explains why a cluster did not sign r.
func IssueError(r certificate.Request, err error) error {
	const prefix = "request a certificate from the cluster"
	switch {
	case !errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied): // other refusals name their own cause
		return fmt.Errorf("%s: %w", prefix, StripStatus(err))
	case r.Lifetime > certificate.ClientLifetime:
		return fmt.Errorf("%s: %w: %s", prefix, StripStatus(err), LongLifetimeRule)
	}
	return fmt.Errorf("%s: %w: users other than root need an issue right for other users, and the right renew for their own name "+
		"(conclave role grant-right --help); they cannot issue certificates for users with more access", prefix, StripStatus(err))
}

// RequireMember is a tls.Config.VerifyConnection that accepts only members. A certificate of the cluster's CA for the
// host is not enough, since a user may have the privilege to issue server certificates.
func RequireMember(cs tls.ConnectionState) error {
	if n, err := certificate.NameOf(cs.PeerCertificates[0]); err != nil || n.Member == 0 {
		return ErrNotMember
	}
	return nil
}
