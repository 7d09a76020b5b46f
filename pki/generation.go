package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// rawOf returns certificates in DER.
func rawOf(certs []*x509.Certificate) (list [][]byte) {
	for _, c := range certs {
		list = append(list, c.Raw)
	}
	return list
}

// caPair has the CAs of one generation with their decrypted keys.
type caPair struct {
	generation   uint64
	peer, client *certificate.Authority
}

// authorities are the CAs that are not retired. The embedded pair is the newest.
type authorities struct {
	caPair
	valid    []caPair // the newest last
	calendar calendar.Calendar
}

// openAuthorities returns the valid CAs with their keys.
func openAuthorities(t *pb.Trust, keys *pb.VaultKeys) (*authorities, error) {
	known, err := parseTrust(t)
	if err != nil {
		return nil, err
	}

	a := &authorities{calendar: calendarOf(known)}
	for _, g := range t.GetGenerations() {
		if g.GetRetired() != 0 {
			continue
		}

		i := slices.IndexFunc(keys.GetGenerations(), func(k *pb.GenerationKeys) bool { return k.GetNumber() == g.GetNumber() })
		if i < 0 {
			return nil, fmt.Errorf("the keys of CA generation %d are missing", g.GetNumber())
		}
		peer, err := certificate.ParseAuthority(g.GetPeerCa(), keys.GetGenerations()[i].GetPeerKey(), g.GetTrustDomain())
		if err != nil {
			return nil, err
		}

		issuers, err := parseIssuers(g)
		if err != nil {
			return nil, err
		}
		client, err := certificate.ParseAuthority(g.GetClientCa(), keys.GetGenerations()[i].GetClientKey(), g.GetTrustDomain(), issuers...)
		if err != nil {
			return nil, err
		}
		a.valid = append(a.valid, caPair{g.GetNumber(), peer, client})
	}

	a.caPair = a.valid[len(a.valid)-1]
	return a, nil
}

// roots are the certificates of a generation, parsed.
type roots struct {
	generation                uint64
	created                   time.Time
	trustDomain               string
	peer, peerCross, clientCA *x509.Certificate
	issuers                   []*x509.Certificate // of clientCA, the root last; empty if clientCA is a root
	successor                 *x509.Certificate   // peer, signed by the peer CA before it; nil for the first
	retired, distrusted       bool
}

// parseTrust reads all generations, by number.
func parseTrust(t *pb.Trust) ([]*roots, error) {
	var all []*roots
	for _, g := range t.GetGenerations() {
		r, err := parseGeneration(g)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	if len(all) == 0 || all[len(all)-1].retired {
		return nil, errors.New("no running CAs")
	}
	return all, nil
}

func parseGeneration(g *pb.Generation) (*roots, error) {
	r := &roots{
		generation: g.GetNumber(), created: time.Unix(g.GetCreated(), 0), trustDomain: g.GetTrustDomain(),
		retired: g.GetRetired() != 0, distrusted: g.GetDistrusted() != 0,
	}
	for _, part := range []struct {
		into **x509.Certificate
		der  []byte
		name string
		must bool
	}{
		{&r.peer, g.GetPeerCa(), "peer CA", true},
		{&r.peerCross, g.GetPeerCaCross(), "cross-signed peer CA", g.GetNumber() == 1},
		{&r.clientCA, g.GetClientCa(), "client CA", true},
		{&r.successor, g.GetPeerCaSuccessor(), "peer CA signed by the one before", g.GetNumber() > 1},
	} {
		if len(part.der) == 0 && !part.must {
			continue
		}
		cert, err := x509.ParseCertificate(part.der)
		if err != nil || !cert.IsCA {
			return nil, fmt.Errorf("CA generation %d: the %s is not a CA certificate", g.GetNumber(), part.name)
		}
		*part.into = cert
	}

	var err error
	r.issuers, err = parseIssuers(g)
	return r, err
}

func parseIssuers(g *pb.Generation) (list []*x509.Certificate, err error) {
	for _, der := range g.GetClientCaIssuers() {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("CA generation %d: a CA above the client CA is damaged", g.GetNumber())
		}
		list = append(list, cert)
	}
	return list, nil
}

// trustedByClients returns the roots of the valid client CAs, in the order of clientCAs.
func trustedByClients(known []*roots) []*x509.Certificate {
	var list []*x509.Certificate
	for _, r := range slices.Backward(known) {
		root := r.clientCA
		if n := len(r.issuers); n > 0 {
			root = r.issuers[n-1]
		}
		if !r.retired && !slices.ContainsFunc(list, root.Equal) {
			list = append(list, root)
		}
	}
	return list
}

// clientExpiry returns when certificates of the client CA expire at the latest.
func (g *roots) clientExpiry() time.Time { return firstToExpire(g.clientCA, g.issuers).NotAfter }

func firstToExpire(ca *x509.Certificate, issuers []*x509.Certificate) *x509.Certificate {
	first := ca
	for _, c := range issuers {
		if c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// clientCAs returns the client CAs that are not retired, the newest first.
// Members verify clients with these CAs, and not with a root above
// them, which may have certified other CAs too.
func clientCAs(known []*roots) []*x509.Certificate {
	var list []*x509.Certificate
	for _, r := range slices.Backward(known) {
		if !r.retired {
			list = append(list, r.clientCA)
		}
	}
	return list
}

// maxSuccessors bounds the chain of successor CAs that a member presents and accepts. Hosts that were
// down while the CAs were replaced need that chain.
const maxSuccessors = 8

// peerChain returns the certificates that follow a member's peer certificate. They link the current peer
// CA to the admission CA and to earlier peer CAs, for hosts that know only those. An initial member
// knows only the admission CA if it starts after the others have formed the cluster.
func peerChain(known []*roots) []*x509.Certificate {
	var chain []*x509.Certificate
	if cross := known[len(known)-1].peerCross; cross != nil {
		chain = append(chain, cross)
	}
	for i := len(known) - 1; i > 0 && len(known)-i <= maxSuccessors; i-- {
		chain = append(chain, known[i].successor)
	}
	return chain
}

// latestSuccessor follows the successors of a known CA as far as the presented certificates prove them, and
// returns the last. It returns nil if they prove none.
func latestSuccessor(known *x509.Certificate, presented []*x509.Certificate) *x509.Certificate {
	latest := known
	for range min(len(presented), maxSuccessors) {
		i := slices.IndexFunc(presented[:min(len(presented), maxSuccessors+1)], func(c *x509.Certificate) bool {
			return c.IsCA && string(c.AuthorityKeyId) == string(latest.SubjectKeyId) && c.CheckSignatureFrom(latest) == nil
		})
		if i < 0 {
			break
		}
		latest = presented[i]
	}
	if latest == known {
		return nil
	}
	return latest
}
