package pki

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/joinwire"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// JoinRequest requests certificates with a join token.
type JoinRequest struct {
	Token *JoinToken
	// URLs are tried before those in the token.
	URLs []string
	// Dial connects. If it is nil, a net.Dialer does.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Now is the clock, time.Now if nil.
	Now func() time.Time
}

// requestCertificate requests the certificate from one URL after the other. It continues after a refusal that
// another member may not repeat.
func (a JoinRequest) requestCertificate(ctx context.Context, key crypto.Signer) (*pb.JoinResponse, error) {
	if a.Now == nil {
		a.Now = time.Now
	}
	if a.Dial == nil {
		a.Dial = new(net.Dialer).DialContext
	}

	req, err := a.request(key)
	if err != nil {
		return nil, err
	}

	var errs []string
	permanentErrs := 0 // the errors that a retry cannot fix
	standby := false
	tried := map[string]bool{"": true}
	for _, u := range slices.Concat(a.URLs, a.Token.urls) {
		if tried[u] {
			continue
		}
		tried[u] = true

		resp, err := a.requestFrom(ctx, u, req)
		switch {
		case err == nil && resp.GetRefusal() == "":
			return resp, nil
		case err == nil && !resp.GetElsewhere():
			return nil, wording.Refuse(ErrJoin, "%s", resp.GetRefusal())
		case err == nil:
			err = errors.New(resp.GetRefusal())
			standby = standby || resp.GetStandby()
		case errors.Is(err, certificate.ErrForeign), errors.Is(err, certificate.ErrClock):
			permanentErrs++
		}
		errs = append(errs, fmt.Sprintf("%s: %v", u, err))
	}

	if len(errs) == 0 {
		return nil, wording.Refuse(ErrJoin, "the token contains no URL: specify an https URL")
	}
	text := "no member issued a certificate: " + strings.Join(errs, "; ")
	if permanentErrs == len(errs) {
		return nil, wording.Refuse(ErrJoin, "%s", text)
	}
	if standby {
		return nil, wording.Refuse(joinwire.ErrStandby, "%s", text)
	}
	return nil, errors.New(text)
}

func (a JoinRequest) request(key crypto.Signer) (*pb.JoinRequest, error) {
	csr, err := certificate.NewRequest(key)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(csr)
	t := a.Token
	r := &pb.JoinRequest{Token: t.id(), TrustDomain: t.trustDomain, Csr: block.Bytes, Now: a.Now().Unix(), Member: t.user == ""}
	r.Signature, err = t.key.Sign(nil, joinSignedData(r), crypto.Hash(0))
	return r, err
}

// requestFrom asks one member, which must prove that it belongs to the token's cluster.
func (a JoinRequest) requestFrom(ctx context.Context, to string, req *pb.JoinRequest) (*pb.JoinResponse, error) {
	resp := new(pb.JoinResponse)
	// Names of hosts do not identify members, and the CA is known by its key alone.
	config := &tls.Config{Time: a.Now, InsecureSkipVerify: true, VerifyConnection: a.verify}
	if err := joinwire.Exchange(ctx, a.Dial, to, config, req, resp); err != nil {
		return nil, certificate.Explain(err, a.Token.trustDomain, a.Now())
	}
	return resp, nil
}

// verify accepts a member of the token's trust domain, if its certificate comes from a CA whose
// key the token names.
func (a JoinRequest) verify(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return certificate.ErrNotPresented
	}

	leaf := cs.PeerCertificates[0]
	caIndex := slices.IndexFunc(cs.PeerCertificates, func(c *x509.Certificate) bool { return c.IsCA && slices.Contains(a.Token.caKeys, string(caKeyOf(c))) })
	name, err := certificate.NameOf(leaf)
	ofCluster := err == nil && name.TrustDomain == a.Token.trustDomain && name.Member != 0
	if caIndex < 0 || !ofCluster {
		return wording.Refuse(certificate.ErrForeign, "the token was created by another cluster, or the CAs were replaced since: create a new token on this cluster (conclave join-token create)")
	}

	roots := x509.NewCertPool()
	roots.AddCert(cs.PeerCertificates[caIndex])
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: a.Now(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	return err
}
