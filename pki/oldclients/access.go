package oldclients

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// maxClientCAs bounds the subjects in a record.
const maxClientCAs = 16

func isSecure(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }

// UsesFiles reports whether any listener uses the old certificates. p may be nil.
func (p *Port) UsesFiles() bool {
	return p != nil && p.o.Files != nil && slices.ContainsFunc(slices.Concat(p.o.ClientURLs, p.o.AuxiliaryURLs), isSecure)
}

// admitsAnonymous reports whether a port without an old client CA serves TLS clients that have no certificate. The
// removal of flags must not open a port, so it has to have served them at the adoption. A member that was added
// later follows the others.
func (p *Port) admitsAnonymous() bool {
	if p.o.ClientCertAuth {
		return false
	}
	atAdoption, _ := p.ca.RecordedOldAccess()
	for _, a := range atAdoption {
		if a.GetMember() == p.o.Member {
			return a.GetAnonymous()
		}
	}
	return len(atAdoption) == 0 || slices.ContainsFunc(atAdoption, (*pb.OldAccess).GetAnonymous)
}

// unrecorded reports whether the cluster got its CAs without an adoption, and does not know this member's old flags
// yet. They must not apply then, because other members would report a revocation as complete.
func (p *Port) unrecorded() bool {
	if p.Pending() {
		return false
	}
	atAdoption, own := p.ca.RecordedOldAccess()
	return len(atAdoption) == 0 && own == nil
}

// Access returns what the old flags still allow, nil if nothing. p may be nil.
func (p *Port) Access() *pb.OldAccess {
	if p == nil {
		return nil
	}

	a := &pb.OldAccess{Member: p.o.Member}
	for _, u := range p.o.ClientURLs {
		if !isSecure(u) {
			a.HttpUrls = append(a.HttpUrls, u.String())
		}
	}
	if !p.UsesFiles() {
		if len(a.HttpUrls) == 0 {
			return nil
		}
		return a
	}

	if p.o.TrustedCAFile == "" {
		a.Anonymous = p.admitsAnonymous() && slices.ContainsFunc(p.o.ClientURLs, isSecure)
	} else {
		a.ClientCas = subjectsIn(p.o.TrustedCAFile)
	}
	if c, err := p.oldConfig(); err == nil && !p.o.AutoTLS && c.Certificates[0].Leaf != nil {
		a.ServerCas = [][]byte{p.trustAnchor(c).Raw}
	}
	return a
}

// subjectsIn names the CAs of a file. It names the file if that is unusable at present, because open connections stay.
func subjectsIn(file string) (subjects []string) {
	text, _ := os.ReadFile(file) // parsing fails then
	cas, err := certificate.ParseCertificates(text)
	if err != nil {
		return []string{strings.ToValidUTF8(file, "?")}
	}
	for _, ca := range cas[:min(len(cas), maxClientCAs)] {
		subjects = append(subjects, strings.ToValidUTF8(ca.Subject.String(), "?"))
	}
	return subjects
}

// trustAnchor returns what a client has to trust to verify the server certificate of c: a CA of --trusted-ca-file or of
// the system, or else the last certificate that the server sends. An expired chain keeps its anchor, which clients
// need once the chain is renewed.
func (p *Port) trustAnchor(c *tls.Config) *x509.Certificate {
	pair := c.Certificates[0]
	last := pair.Leaf
	intermediates := x509.NewCertPool()
	times := []time.Time{p.o.Now(), last.NotBefore, last.NotAfter} // at which the whole chain may be valid
	for _, der := range pair.Certificate[1:] {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			continue
		}
		intermediates.AddCert(cert)
		times = append(times, cert.NotAfter)
		if last.CheckSignatureFrom(cert) == nil {
			last = cert
		}
	}

	// A nil pool selects the system's roots.
	for _, at := range times {
		for _, roots := range []*x509.CertPool{c.ClientCAs, nil} {
			chains, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: at})
			if err == nil {
				longest := slices.MaxFunc(chains, func(a, b []*x509.Certificate) int { return len(a) - len(b) })
				return longest[len(longest)-1]
			}
		}
	}
	return last
}
