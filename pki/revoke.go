package pki

import (
	"context"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Revoke revokes certificates. Errors wrap ErrRequest or ErrNoIssuer, or are those of
// Cluster.Propose.
func (i *Issuer) Revoke(ctx context.Context, req *pb.RevokeRequest) (*pb.RevokeResponse, error) {
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	before := (*cluster).Ledger()
	revocation, err := i.r.toRevoke(req, before)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", certificate.ErrRequest, err)
	}

	if err := i.r.proposeRevoke(ctx, *cluster, revocation); err != nil {
		return nil, err
	}

	after := (*cluster).Ledger()
	resp := &pb.RevokeResponse{
		Certificates: newlyRevoked(before, after),
		Unmatched:    revocation.GetUser() != "" && !i.r.knowsUser(after, revocation.GetUser()),
	}
	resp.Warnings, _ = i.RemainingAccess()
	if revocation.GetCertificate() != nil {
		resp.StillValid = i.r.sameHolder(after, req, revocation.GetCertificate().GetSerial())
	}

	// Report the login rules through which the holder could obtain a new certificate.
	affectedRules := slices.DeleteFunc(after.LoginRules(), func(rule *pb.LoginRule) bool {
		return rule.GetUser() != revocation.GetUser() && rule.GetName() != before.Record(revocation.GetCertificate().GetSerial()).GetLogin().GetRule()
	})
	for _, rule := range after.LoginRules() {
		if slices.ContainsFunc(affectedRules, rule.AcceptsTokensOf) {
			resp.LoginRules = append(resp.LoginRules, rule.GetName())
		}
	}
	return resp, nil
}

func (r *Renewer) proposeRevoke(ctx context.Context, c Cluster, revocation *pb.Revoke) error {
	cmd, err := ledger.Revoke(revocation, r.o.Now().Unix())
	if err != nil {
		return err
	}
	if err := propose(ctx, c, cmd); err != nil {
		return fmt.Errorf("enter the revocation into the ledger: %w", err)
	}
	return nil
}

func revocationOf(i *pb.Issued) *pb.Revoke {
	return &pb.Revoke{Certificate: &pb.Revoked{Serial: i.GetSerial(), NotAfter: i.GetNotAfter()}}
}

func newlyRevoked(before, after *ledger.View) []*pb.CertificateRecord {
	alreadyRevoked := map[string]bool{}
	for serial, r := range before.Revoked() {
		alreadyRevoked[certificate.SerialText([]byte(serial))] = r.GetAt() != 0
	}
	revoked := records(after, func(i *pb.Issued) bool { return after.Revoked()[string(i.GetSerial())] != nil })
	return slices.DeleteFunc(revoked, func(c *pb.CertificateRecord) bool { return c.GetRevoked() == 0 || alreadyRevoked[c.GetSerial()] })
}

// knowsUser reports whether this member has any evidence of a certificate of the user.
func (r *Renewer) knowsUser(view *ledger.View, user string) bool {
	return r.seen.hasUser(user) ||
		slices.ContainsFunc(view.Issued(), func(i *pb.Issued) bool {
			return i.GetProfile() == string(certificate.ProfileClient) && i.GetSubject() == user
		}) ||
		slices.ContainsFunc(view.Tokens(), func(t *pb.JoinToken) bool { return t.GetUser() == user })
}

// sameHolder returns the valid certificates with the name and profile of a revoked one. They include
// its whole renewal chain, however the certificates were renewed.
func (r *Renewer) sameHolder(view *ledger.View, req *pb.RevokeRequest, serial []byte) []*pb.CertificateRecord {
	profile := view.Record(serial).GetProfile()
	subject := view.Record(serial).GetSubject()
	if cert, err := x509.ParseCertificate(req.GetCertificate()); err == nil && profile == "" {
		renewal, _ := certificate.Renewal(cert) // without a profile it matches nothing
		profile = string(renewal.Profile)
		subject = renewal.CN
	}
	return acceptedRecords(view, r.o.Now(), func(c *pb.Issued) bool { return c.GetProfile() == profile && c.GetSubject() == subject })
}

// toRevoke returns an error if a request would revoke nothing, for instance because of a typo. Otherwise the
// operator would believe that the certificate is revoked.
func (r *Renewer) toRevoke(req *pb.RevokeRequest, view *ledger.View) (*pb.Revoke, error) {
	switch {
	case req.GetCertificate() != nil:
		cert, err := x509.ParseCertificate(req.GetCertificate())
		if err != nil {
			return nil, fmt.Errorf("not a certificate: %w", err)
		}
		g := r.current().signerOf(cert)
		if g == nil || (cert.CheckSignatureFrom(g.clientCA) != nil && cert.CheckSignatureFrom(g.peer) != nil) {
			return nil, r.foreignCertError(cert)
		}
		return &pb.Revoke{Certificate: &pb.Revoked{Serial: cert.SerialNumber.Bytes(), NotAfter: cert.NotAfter.Unix()}}, nil
	case req.GetSerial() != "":
		if serial, ok := new(big.Int).SetString(req.GetSerial(), 16); ok {
			if i := view.Record(serial.Bytes()); i != nil && certificate.SerialText(i.GetSerial()) == req.GetSerial() {
				return revocationOf(i), nil
			}
		}
		return nil, fmt.Errorf("the inventory has no certificate with serial %s: see conclave cert list, or give the certificate's file", req.GetSerial())
	case req.GetMember() != 0:
		if _, ok := view.Certified(req.GetMember()); !ok {
			return nil, fmt.Errorf("no certificate names member %x: see conclave member list", req.GetMember())
		}
		return &pb.Revoke{Member: req.GetMember()}, nil
	}

	if err := certificate.CheckUser(req.GetUser()); err != nil {
		return nil, err
	}
	return &pb.Revoke{User: req.GetUser()}, nil
}

// Reasons of a revocation list (RFC 5280, section 5.3.1).
const (
	reasonUnspecified        = 0
	reasonAffiliationChanged = 3 // the user was deleted
)

// RevocationList returns signed revocation lists, one for each valid CA. A revoked certificate
// that is not in the inventory is in all of them.
func (i *Issuer) RevocationList(context.Context, *pb.RevocationListRequest) (*pb.RevocationListResponse, error) {
	ring, cluster, err := i.r.signingRing()
	if err != nil {
		return nil, err
	}

	view := (*cluster).Ledger()
	now := i.r.o.Now()
	signCRL := func(ca *certificate.Authority, coversProfile func(profile string) bool) ([]byte, error) {
		var entries []x509.RevocationListEntry
		for serial, r := range view.Revoked() {
			profile := view.Record([]byte(serial)).GetProfile()
			otherCA := profile != "" && !coversProfile(profile)
			if otherCA || longExpired(r.GetNotAfter(), now) {
				continue
			}
			e := x509.RevocationListEntry{SerialNumber: new(big.Int).SetBytes(r.GetSerial()), RevocationTime: time.Unix(r.GetAt(), 0), ReasonCode: reasonUnspecified}
			if r.GetNameless() {
				e.RevocationTime = now
				e.ReasonCode = reasonAffiliationChanged
			}
			entries = append(entries, e)
		}
		slices.SortFunc(entries, func(a, b x509.RevocationListEntry) int { return a.SerialNumber.Cmp(b.SerialNumber) })
		return ca.RevocationList(entries, now)
	}

	resp := &pb.RevocationListResponse{NextUpdate: now.Add(certificate.ListLifetime).Unix()}
	for _, cas := range slices.Backward(ring.cas.valid) {
		clients, err := signCRL(cas.client, func(p string) bool { return p != string(certificate.ProfilePeer) })
		if err != nil {
			return nil, err
		}
		peers, err := signCRL(cas.peer, func(p string) bool { return p == string(certificate.ProfilePeer) })
		if err != nil {
			return nil, err
		}
		resp.CrlPem = append(append(resp.CrlPem, clients...), peers...)
	}
	return resp, nil
}
