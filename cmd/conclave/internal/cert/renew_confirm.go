package cert

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/client"
	"github.com/conclave-kv/conclave/internal/host"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// confirm is client.CheckRenewable for a renewal with --data-dir. It fails unless the member has a quorum.
//
// It prefers the client port, because a member before 0.4.0 does not write the revocations to its directory, and
// leaves outdated ones there after a rollback.
func (r *certRenewal) confirm(j *certJob, dataDir string, cert *x509.Certificate) error {
	check := func(ctx context.Context, cl *clientv3.Client) error { return client.CheckRenewable(ctx, cl, cert) }
	err := j.callMemberAsRoot(dataDir, check)
	if isDefinitive(err) {
		return err
	}

	if pki.KnowsRevocations(dataDir) && pki.MemberRuns(dataDir) {
		if err = j.awaitMember(pki.CatchUp, dataDir); err == nil {
			return pki.CheckRenewable(dataDir, cert)
		}
	}

	// As a last resort, connect with the holder's own certificate. The member rejects a temporary one if root's were
	// ever revoked, and CatchUp needs a writable directory.
	if r.ca() != "" && !errors.Is(err, context.DeadlineExceeded) {
		holder := client.Options{
			TLS:         clientv3.SecureConfig{Cert: r.file, Key: r.key, Cacert: r.ca()},
			Passphrases: session.Passphrases(r.c),
		}
		if err := j.callMember(dataDir, holder, check); isDefinitive(err) {
			return err
		}
	}

	return fmt.Errorf("cannot renew the certificate of %s: no member with a quorum confirmed that it is not revoked: %w\n"+
		"Retry when the member in --data-dir runs and has a quorum. To create a new one without a quorum, "+
		"run conclave cert issue with the same --data-dir and --%s",
		certificate.Holder(cert), err, keyFlag(j.c))
}

// isDefinitive reports whether a result of client.CheckRenewable is the cluster's decision.
func isDefinitive(err error) bool {
	return err == nil || errors.Is(err, certificate.ErrRevoked) || errors.Is(err, certificate.ErrForeign)
}

// withConfirmation wraps the signer of a data directory, so that it signs only what confirm allows.
func (r *certRenewal) withConfirmation(j *certJob, dataDir string, sign func(certificate.Request) (signResult, error)) func(certificate.Request) (signResult, error) {
	return func(request certificate.Request) (signResult, error) {
		if err := j.renewalError(r.confirm(j, dataDir, j.renews)); err != nil {
			return signResult{}, err
		}

		renewed, err := sign(request)
		if err != nil {
			return renewed, err
		}
		if renewed.unrecorded {
			if err := r.confirmUnrecorded(j, dataDir, renewed); err != nil {
				return signResult{}, err
			}
		}

		// A revocation may have come in between; the new key is then discarded.
		if err := r.confirm(j, dataDir, j.renews); !errors.Is(err, certificate.ErrForeign) {
			return renewed, j.renewalError(err)
		}
		return renewed, nil
	}
}

// confirmUnrecorded fails unless the cluster accepts a new certificate that is not in its inventory.
func (r *certRenewal) confirmUnrecorded(j *certJob, dataDir string, renewed signResult) error {
	cert, err := certificate.FirstCertificate(renewed.certPEM)
	if err != nil {
		return err
	}

	err = r.confirm(j, dataDir, cert)
	if errors.Is(err, certificate.ErrRevoked) {
		return fmt.Errorf("cannot renew the certificate of %s: the cluster would reject the new one, because it cannot be recorded in --data-dir\n"+
			"The files are unchanged. Renew as a user who can write to that directory, or with --endpoints instead of --data-dir and --%s",
			certificate.Holder(cert), keyFlag(j.c))
	}
	return err
}

// callMemberAsRoot is callMember with a temporary certificate.
func (j *certJob) callMemberAsRoot(dataDir string, call func(context.Context, *clientv3.Client) error) error {
	secure, err := host.RootTLS(config.Config{
		DataDir: dataDir, ClusterSecretFile: j.c.String("cluster-secret-file"), HostKeyFile: j.c.String("host-key-file"),
	})
	if err != nil {
		return err
	}
	return j.callMember(dataDir, client.Options{LocalTLS: secure}, call)
}

// callMember runs call with a client for the member of a data directory. It does not wait for a stopped member.
func (j *certJob) callMember(dataDir string, o client.Options, call func(context.Context, *clientv3.Client) error) (err error) {
	if o.Endpoints, err = host.ClientURLs(dataDir); err != nil {
		return err
	}
	if len(o.Endpoints) == 0 {
		return pki.ErrMemberStopped
	}
	return o.Do(func(cl *clientv3.Client) error {
		ctx, cancel := context.WithTimeout(j.c.Context, memberTimeout)
		defer cancel()
		_, err := etcdserverpb.NewMaintenanceClient(cl.ActiveConnection()).Status(ctx, &etcdserverpb.StatusRequest{})
		if status.Code(err) == codes.Unavailable {
			return fmt.Errorf("cannot connect to %s", o.Endpoints[0])
		}
		return call(ctx, cl)
	})
}
