package login

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/auth/oidc"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

var (
	// ErrRefused means that the cluster has not accepted a token. It does not tell the caller why.
	ErrRefused = errors.New("the cluster refused the token")
	// ErrNoCA means that the options do not allow verifying a member.
	ErrNoCA = errors.New("a token is sent only to a verified member: specify the cluster's ca.pem with --cacert, and do not set --insecure-skip-tls-verify")

	errOtherKey = errors.New("the response contains no certificate for this key")
)

// Cluster is the destination of tokens.
type Cluster struct {
	// Options has the endpoints, and the CA that verifies them. Its credentials are not used.
	client.Options
	laterCAs   []byte // trusted too; see Renew
	replacesCA bool   // the login overwrites the file of the CAs
}

// Certificate is the result of a login.
type Certificate struct {
	Leaf                   *x509.Certificate
	CertPEM, KeyPEM, CAPEM []byte
}

// Write stores the files. Without force, it replaces only those from an earlier login of the same user to the
// same cluster: this login may have revoked them, and a restarted container finds them. Those keep who has access.
func (c *Certificate) Write(out certificate.Output, force bool) error {
	text, _ := os.ReadFile(out.Cert) // out.Write reports a file that exists
	old, err := certificate.FirstCertificate(text)
	sameLogin := err == nil && certificate.IsLogin(old) && certificate.IsLogin(c.Leaf) && old.URIs[0].String() == c.Leaf.URIs[0].String()
	files := []durable.File{{Path: out.Key, Data: c.KeyPEM}, {Path: out.Cert, Data: c.CertPEM}, {Path: out.CA, Data: c.CAPEM}}
	if sameLogin && out.Check(c.CAPEM, true) == nil && durable.ReplaceFiles(files...) == nil {
		return nil
	}
	return out.Write(c.CertPEM, c.KeyPEM, c.CAPEM, force || sameLogin) // a file may be missing, or have an owner that this user cannot set
}

// Login generates a key, and obtains a certificate for it. While no member can decide, it retries for up to
// CommandTimeout.
func (c Cluster) Login(ctx context.Context, source Source) (*Certificate, error) {
	config, err := c.tlsConfig() // before a command may open a browser
	if err != nil {
		return nil, err
	}

	req := new(pb.JoinRequest)
	if req.IdToken, err = source.Token(ctx); err != nil {
		return nil, err
	}
	key, err := certificate.NewKey()
	if err != nil {
		return nil, err
	}
	if req.Csr, err = certificate.NewRequest(key); err != nil {
		return nil, err
	}

	resp, err := c.send(ctx, config, req)
	switch {
	case err != nil:
		return nil, err
	case resp.GetRefusal() != "" && resp.GetLogin() == nil:
		return nil, errors.New("the endpoint does not accept OIDC tokens: use the client URL of a member of version 0.4 or later")
	case resp.GetRefusal() != "":
		return nil, explain(req.GetIdToken())
	}

	issued := &Certificate{CertPEM: resp.GetIssued().GetCertificatePem(), CAPEM: resp.GetIssued().GetCaPem()}
	if issued.Leaf, err = certificate.FirstCertificate(issued.CertPEM); err != nil || !certificate.Matches(issued.Leaf, key) {
		return nil, errOtherKey
	}
	c.warnRetired(issued.CAPEM)
	issued.KeyPEM, err = certificate.EncodeKey(key)
	return issued, err
}

// warnRetired warns if the caller's file has a CA that the cluster no longer has. An evicted host may have its
// key, and could pose as a member to collect tokens.
func (c Cluster) warnRetired(current []byte) {
	text, _ := os.ReadFile(c.TLS.Cacert) // tlsConfig has read it
	blocks, _ := pemfile.Blocks(text)
	for _, b := range blocks {
		if c.Stderr != nil && !c.replacesCA && b.Type == pemfile.Certificate && !bytes.Contains(current, pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes})) {
			fmt.Fprintf(c.Stderr, "Warning: --cacert %s has a CA that this cluster does not use, and whoever has its key could collect tokens: "+
				"replace the file with the ca.pem from this login\n", c.TLS.Cacert)
			return
		}
	}
}

// explain returns ErrRefused with what the token itself reveals: a parse or time error, or else its claims.
func explain(text string) error {
	t, err := oidc.Parse(text)
	if err == nil {
		err = t.CheckTimes(time.Now())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return fmt.Errorf("%w (%s): root can see why in the members' logs, or by passing the token to login-rule explain --id-token-file", ErrRefused, strings.Join(t.Claims(), ", "))
}

// Renew returns last, unless that is nil, due, or rejected by the cluster, or the CAs have changed. In those cases
// it logs in. It also trusts the CAs that came with last, so repeated calls follow a rotation.
func (c Cluster) Renew(ctx context.Context, source Source, last *Certificate) (*Certificate, error) {
	if last != nil {
		c.laterCAs = last.CAPEM
	}
	if last == nil || !time.Now().Before(certificate.RenewAt(last.Leaf)) {
		return c.Login(ctx, source)
	}

	config, err := c.tlsConfig()
	if err != nil {
		return nil, err
	}
	resp, err := c.send(ctx, config, &pb.JoinRequest{Check: last.Leaf.Raw})
	if err != nil {
		return last, err
	}
	if resp.GetCurrent() && bytes.Equal(resp.GetIssued().GetCaPem(), last.CAPEM) {
		return last, nil
	}
	return c.Login(ctx, source)
}

// tlsConfig accepts only members.
func (c Cluster) tlsConfig() (*tls.Config, error) {
	if c.TLS.Cacert == "" || c.TLS.InsecureSkipVerify {
		return nil, ErrNoCA
	}
	config, err := filetls.ClientFiles{CACert: c.TLS.Cacert, ServerName: c.TLS.ServerName}.Config()
	if err != nil {
		return nil, err
	}
	config.RootCAs.AppendCertsFromPEM(c.laterCAs)
	config.VerifyConnection = client.RequireMember
	return config, nil
}

// send tries the endpoints in random order, and returns the first response that holds for the whole cluster.
func (c Cluster) send(ctx context.Context, config *tls.Config, req *pb.JoinRequest) (*pb.JoinResponse, error) {
	backoff := wait.Backoff{Min: 200 * time.Millisecond, Max: 2 * time.Second}
	deadline := time.Now().Add(c.CommandTimeout)
	for {
		var errs []string
		transient := false
		for _, i := range rand.Perm(len(c.Endpoints)) {
			endpoint := c.Endpoints[i]
			resp := new(pb.JoinResponse)
			if !strings.Contains(endpoint, "://") {
				endpoint = "https://" + endpoint
			}
			err := joinwire.Exchange(ctx, c.Dial, endpoint, config, req, resp)
			if err == nil && !resp.GetElsewhere() {
				return resp, nil
			} else if err == nil {
				err = errors.New(resp.GetRefusal())
			}

			_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
			permanent := unverified || errors.Is(err, client.ErrNotMember) || errors.Is(err, joinwire.ErrURL)
			transient = transient || !permanent
			if _, unknownCA := errors.AsType[x509.UnknownAuthorityError](err); unknownCA {
				err = fmt.Errorf("%w; --cacert must be the cluster's current ca.pem", err)
			}
			errs = append(errs, fmt.Sprintf("%s: %v", endpoint, err))
		}

		if !transient || time.Now().After(deadline) || !wait.For(ctx, wait.Jitter(backoff.Next())) {
			return nil, errors.New("no member could answer the request: " + strings.Join(errs, "; "))
		}
	}
}
