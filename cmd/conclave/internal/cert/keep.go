package cert

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/internal/base/problem"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/verdict"
)

// This file has --if-missing for certificates.

// keeps reports whether --if-missing applies, because the job's context or one of its files exists.
func (j *certJob) keeps() bool {
	return j.existingContext != nil || session.Keeps(j.c, j.out.Cert, j.out.Key)
}

// keep checks the existing certificate, and reports it like a new one. It saves a context that is missing.
// checkIssuer returns an error unless the job's CA has issued the certificate, and still accepts it.
func (j *certJob) keep(checkIssuer func(*x509.Certificate) error) error {
	cert, err := j.checkExisting(checkIssuer)
	if err != nil {
		unfit := problem.New(FileExists, "cannot keep the certificate %s: %v", j.out.Cert, err).Wrap(err)
		return unfit.With(problem.Do("nothing was replaced; if you no longer need what exists, pass --force instead of --if-missing"))
	}

	j.kept = true
	if j.existingContext != nil {
		j.savedMessage = session.KeptContext(j.existingContext.Name)
	} else if err := j.storeContext(); err != nil {
		return err
	}
	j.Report(signResult{certPEM: certificate.EncodeCertificates(cert), notAfter: cert.NotAfter})
	return nil
}

func (j *certJob) checkExisting(checkIssuer func(*x509.Certificate) error) (*x509.Certificate, error) {
	cert, err := j.checkFiles()
	if err != nil {
		return nil, err
	}
	if err := j.checkNames(cert); err != nil {
		return nil, err
	}
	if err := j.checkRequestKey(cert); err != nil {
		return nil, err
	}
	if err := checkIssuer(cert); err != nil {
		return nil, err
	}

	// Where the members' own URLs were saved, the context has no location from the command to compare with.
	existing := j.existingContext
	if existing != nil && !j.advertised && j.localDir == "" && !existing.Overlaps(*j.context) {
		return nil, fmt.Errorf("context %q is at %s, not at %s", existing.Name, existing.Location(), j.context.Location())
	}
	return cert, nil
}

// checkFiles returns the existing certificate if it is valid for the job's profile, with the key and the CA beside it.
func (j *certJob) checkFiles() (*x509.Certificate, error) {
	text, err := os.ReadFile(j.out.Cert)
	if err != nil {
		return nil, err
	}

	e := verdict.Evidence{Now: time.Now(), For: j.request.Profile, KeyFile: j.out.Key, Passphrases: session.Passphrases(j.c)}
	if e.CAs, err = os.ReadFile(j.out.CA); err != nil {
		return nil, err
	}
	if j.out.Key != "" {
		if e.Key, err = os.ReadFile(j.out.Key); err != nil {
			return nil, err
		}
	}

	if err := firstFailure(text, e); err != nil {
		return nil, err
	}
	return certificate.FirstCertificate(text)
}

// firstFailure returns the first reason why a certificate is not valid. It needs no user, as when it is issued.
func firstFailure(certPEM []byte, e verdict.Evidence) error {
	v, err := verdict.Verify(certPEM, e)
	if err != nil {
		return err
	}
	for _, f := range v.Findings {
		onlyLacksUser := f.Check == "user" && !e.Cluster.GetNameless()
		if f.State == verdict.Failed && !onlyLacksUser {
			return errors.New(f.Text)
		}
	}
	return nil
}

// checkNames returns an error unless a certificate has the names that the job requests.
func (j *certJob) checkNames(cert *x509.Certificate) error {
	name, _ := certificate.NameOf(cert) // a standalone CA's certificates have none
	switch {
	case name.Member != j.request.Member:
		return fmt.Errorf("it belongs to %s, which --member-id does not match", certificate.Holder(cert))
	case name.Member == 0 && cert.Subject.CommonName != j.request.CN:
		return fmt.Errorf("it is for %q, not for %q", cert.Subject.CommonName, j.request.CN)
	}

	hosts, err := certificate.CleanHosts(j.request.Hosts)
	if err != nil {
		return err
	}
	for _, want := range hosts {
		if !slices.Contains(cert.DNSNames, want) && cert.VerifyHostname(want) != nil {
			return fmt.Errorf("it is not valid for the host %s", want)
		}
	}
	return nil
}

// checkRequestKey returns an error if a certificate is for another key than that of --csr.
func (j *certJob) checkRequestKey(cert *x509.Certificate) error {
	path := j.c.String("csr")
	if path == "" {
		return nil
	}

	text, err := readRequest(j.c, path)
	if err != nil {
		return err
	}
	request, err := certificate.ParseRequest(text)
	if err != nil {
		return fmt.Errorf("--csr: %w", err)
	}

	if !bytes.Equal(request.RawSubjectPublicKeyInfo, cert.RawSubjectPublicKeyInfo) {
		return fmt.Errorf("it is for another key than the one in %s", path)
	}
	return nil
}

// checkSigner is the checkIssuer of cert issue. A data directory has no revocations, so its member must respond.
func (j *certJob) checkSigner(cert *x509.Certificate) error {
	askCluster := func(ctx context.Context, cl *clientv3.Client) error {
		known, err := pb.NewPKIClient(cl.ActiveConnection()).Verify(ctx, &pb.VerifyRequest{Certificate: cert.Raw}, client.WaitForReady)
		if err != nil {
			return ExplainError(err)
		}
		j.noUser = known.GetAuthentication() && !known.GetUser()
		return firstFailure(certificate.EncodeCertificates(cert), verdict.Evidence{Now: time.Now(), Cluster: known})
	}

	switch caDir, dataDir := j.c.String("ca-dir"), j.c.String("data-dir"); {
	case caDir != "":
		ca, err := caDirOf(j.c, caDir).Open()
		if err == nil && cert.CheckSignatureFrom(ca.Certificate()) != nil {
			return fmt.Errorf("it was not issued by the CA in %s", caDir)
		}
		return err
	case dataDir == "":
		return session.WithClient(j.c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
			j.signers = s.Endpoints
			j.localDir = s.LocalDataDir
			return askCluster(ctx, cl)
		})
	case !pki.MemberRuns(dataDir):
		return fmt.Errorf("the member in %s must be running to check whether it is revoked", dataDir)
	case j.request.CN == auth.Root && j.out.Key != "": // temporary certificates are rejected once root was revoked
		urls, err := host.ClientURLs(dataDir)
		if err != nil {
			return err
		}
		return j.callAsHolder(j.optionsFor(urls), checkHolder)
	default:
		return j.callMemberAsRoot(dataDir, askCluster)
	}
}

// optionsFor returns the options for other endpoints than those of the flags and the current context.
func (j *certJob) optionsFor(endpoints []string) client.Options {
	return client.Options{Endpoints: endpoints, DialTimeout: j.c.Duration("dial-timeout"), CommandTimeout: j.c.Duration("command-timeout")}
}

// callAsHolder runs call with a client that has the job's files as its only credentials.
func (j *certJob) callAsHolder(o client.Options, call func(context.Context, *clientv3.Client) error) error {
	o.TLS = clientv3.SecureConfig{Cacert: j.out.CA, Cert: j.out.Cert, Key: j.out.Key, ServerName: o.TLS.ServerName}
	o.Auth = nil
	return o.Do(func(cl *clientv3.Client) error {
		ctx, cancel := o.WithTimeout(j.c.Context)
		defer cancel()
		return call(ctx, cl)
	})
}

// checkHolder returns an error unless the cluster accepts the client's certificate. The handshake fails for
// one that is revoked or from another cluster.
func checkHolder(ctx context.Context, cl *clientv3.Client) error {
	caller, err := pb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &pb.AccessCheckRequest{}, client.WaitForReady)
	if err == nil && caller.GetUser() == "" {
		return errors.New("its user was deleted after it was issued")
	}
	return err
}

// keepForToken is keep for cert request with a join token, which must not remain usable.
func (j *certJob) keepForToken(request pki.JoinRequest, endpoints []string) error {
	cluster := j.optionsFor(endpoints)
	err := j.keep(func(*x509.Certificate) error {
		if err := j.callAsHolder(cluster, checkHolder); err != nil {
			return err
		}
		return j.invalidateToken(request, cluster)
	})

	// A token in a file is still needed, to replace the certificate. Nobody has one from a pipe afterwards.
	if err != nil && j.c.String("join-token-file") == "-" {
		if spendErr := request.Spend(j.c.Context, ""); spendErr != nil {
			session.Warn(j.c, fmt.Sprintf("%s may remain usable until it expires: %v", request.Token, spendErr))
		}
	}
	return err
}

// invalidateToken revokes the token if the certificate's user may do so. Otherwise it uses the token up, which
// adds a certificate to the inventory.
func (j *certJob) invalidateToken(request pki.JoinRequest, cluster client.Options) error {
	id, err := hex.DecodeString(request.Token.ID())
	if err != nil {
		return err
	}

	err = j.callAsHolder(cluster, func(ctx context.Context, cl *clientv3.Client) error {
		caller, err := pb.NewAccessClient(cl.ActiveConnection()).Check(ctx, &pb.AccessCheckRequest{}, client.WaitForReady)
		if err != nil {
			return err
		}
		if !caller.GetRoot() { // asking would leave a denial in the audit log
			return rpctypes.ErrPermissionDenied
		}
		_, err = pb.NewPKIClient(cl.ActiveConnection()).RevokeJoinToken(ctx, &pb.RevokeJoinTokenRequest{Id: id})
		return err
	})
	if err == nil {
		return nil
	}

	err = request.Spend(j.c.Context, j.out.Key)
	if errors.Is(err, pki.ErrJoin) { // usually the token of the first run, which has expired since
		session.Warn(j.c, "the cluster did not accept the token: "+err.Error())
		return nil
	}
	return err
}

// planExistingContext makes the job check the files of its context, if --if-missing is set and that exists.
func (j *certJob) planExistingContext(name string) error {
	existing, found := session.ExistingContext(j.c, name)
	if !found {
		return session.CheckNewContext(name, j.c.Bool("force"))
	}

	j.existingContext = &existing
	switch {
	case existing.Cert == "" || existing.Key == "" || existing.CACert == "":
		return fmt.Errorf("cannot keep context %q: it lacks a certificate, its key or its CA", name)
	case j.c.IsSet("out") && existing.Cert != j.absoluteFiles().Cert:
		return fmt.Errorf("cannot keep context %q: it uses %s, not %s", name, existing.Cert, j.absoluteFiles().Cert)
	}
	j.out = certificate.Output{Cert: existing.Cert, Key: existing.Key, CA: existing.CACert}
	return nil
}
