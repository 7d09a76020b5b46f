package pki

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Adopted reports whether the CAs in a data directory are those of a cluster that had run without them.
func Adopted(dataDir string) bool {
	m, _ := loadMirror(dataDir) // whoever needs the CAs reports an error
	return adopted(m.GetTrust())
}

func adopted(t *pb.Trust) bool {
	return slices.ContainsFunc(t.GetGenerations(), func(g *pb.Generation) bool { return len(g.GetOldAccess()) > 0 })
}

// ClientIssuers returns the client CAs of all generations.
func (r *Renewer) ClientIssuers() (valid, retired []*x509.Certificate) {
	known := r.current().known
	for _, g := range known {
		if g.retired {
			retired = append(retired, g.clientCA)
		}
	}
	return clientCAs(known), retired
}

// RecordedOldAccess returns what the cluster knows: the old access of all members at the adoption, if there was one,
// and the latest that this member has reported.
func (r *Renewer) RecordedOldAccess() (atAdoption []*pb.OldAccess, own *pb.OldAccess) {
	view := r.view()
	self, _ := view.Certified(r.o.Member)
	return cmp.Or(view.Trust(), r.ring.Load().trust).Adoption().GetOldAccess(), self.GetOldAccess()
}

func (r *Renewer) ownOldAccess() *pb.OldAccess {
	if r.o.OldAccess == nil {
		return nil
	}
	return r.o.OldAccess()
}

// oldAccess returns how the current members still serve clients from before an adoption, by member ID. It includes
// members that are down, and omits those without old flags.
func (r *Renewer) oldAccess() (list []*pb.OldAccess) {
	view := r.view()
	latest := map[uint64]*pb.OldAccess{}
	for _, g := range view.Trust().GetGenerations() {
		for _, a := range g.GetOldAccess() {
			latest[a.GetMember()] = a
		}
	}

	for _, m := range view.Members() {
		latest[m.GetId()] = m.GetOldAccess()
		if m.GetEvicted() {
			delete(latest, m.GetId())
		}
	}
	latest[r.o.Member] = r.ownOldAccess()

	for _, id := range slices.Sorted(maps.Keys(latest)) {
		a := latest[id]
		remains := allowsAnonymous(a) || len(a.GetClientCas()) > 0 || len(a.GetServerCas()) > 0
		if remains && r.o.Known(id) {
			list = append(list, a)
		}
	}
	return list
}

// allowsAnonymous reports whether a member admits clients without any certificate.
func allowsAnonymous(a *pb.OldAccess) bool { return len(a.GetHttpUrls()) > 0 || a.GetAnonymous() }

// oldAccessKinds are the kinds of access that no revocation ends. Each text is a format for the names of the members.
var oldAccessKinds = []struct {
	allows func(*pb.OldAccess) bool
	text   string
}{
	{
		func(a *pb.OldAccess) bool { return len(a.GetHttpUrls()) > 0 },
		"plaintext access remains on %s: clients need no certificate there. " +
			"To end it, change the http client URLs to https",
	},
	{
		(*pb.OldAccess).GetAnonymous,
		"anonymous TLS access remains on %s: clients need no certificate there. " +
			"To end it, remove the old certificate flags, such as --auto-tls or --cert-file",
	},
	{
		func(a *pb.OldAccess) bool { return len(a.GetClientCas()) > 0 },
		"access with certificates of the old CA remains on %s: the cluster cannot revoke them. " +
			"They still work, and can request new certificates, whenever their user exists or authentication is disabled. " +
			"To end it, list them in --client-crl-file, or remove all old certificate flags; then revoke the user again",
	},
}

// RemainingAccess describes the access from before an adoption, which no revocation, deletion or eviction ends. open
// says that some of it needs no certificate.
func (i *Issuer) RemainingAccess() (warnings []string, open bool) {
	all := i.r.oldAccess()
	for _, way := range oldAccessKinds {
		var members []string
		for _, a := range all {
			if way.allows(a) {
				members = append(members, cmp.Or(i.r.hostOf(a.GetMember()).GetName(), fmt.Sprintf("%x", a.GetMember())))
			}
		}
		if len(members) > 0 {
			slices.Sort(members)
			warnings = append(warnings, fmt.Sprintf(way.text, strings.Join(members, ", ")))
		}
	}
	return warnings, slices.ContainsFunc(all, allowsAnonymous)
}

// remainingAfterEviction is RemainingAccess, with what the old keys on an evicted host still allow.
func (i *Issuer) remainingAfterEviction(member uint64) []string {
	warnings, _ := i.RemainingAccess()
	evicted, _ := i.r.view().Certified(member)
	if len(i.r.oldServerCAs()) > 0 || len(evicted.GetOldAccess().GetServerCas()) > 0 {
		warnings = append(warnings, "the old certificates on that host remain valid for clients that trust the old CA. "+
			"Remove the old server certificates from all members, and then replace each client's ca.pem")
	}
	if i.r.o.OtherServerCAs != nil {
		warnings = append(warnings, "clients still trust the certificate of --sni-cert-file on that host. "+
			"Replace that certificate and its CA on all members, and then each client's CA file")
	}
	return warnings
}

// foreignCertError returns the error for a request to revoke a certificate of another CA.
func (r *Renewer) foreignCertError(cert *x509.Certificate) error {
	if slices.ContainsFunc(r.oldAccess(), func(a *pb.OldAccess) bool { return len(a.GetClientCas()) > 0 }) {
		return wording.Refuse(certificate.ErrForeign, "the built-in CA did not issue the certificate of %s. If the old CA did, "+
			"it remains valid: list it in --client-crl-file, or remove all old certificate flags; "+
			"then revoke the user again, because it may have requested new certificates", certificate.Holder(cert))
	}
	return certificate.ForeignError(cert, r.trustDomain)
}
