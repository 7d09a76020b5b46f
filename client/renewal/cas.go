package renewal

import (
	"bytes"
	"crypto/x509"
	"errors"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// above returns the candidates that have signed one of certs, directly or through each other.
func above(certs, candidates []*x509.Certificate) (found []*x509.Certificate) {
	for pending := slices.Clone(certs); len(pending) > 0; pending = pending[1:] {
		for _, ca := range candidates {
			signed := bytes.Equal(pending[0].RawIssuer, ca.RawSubject) && pending[0].CheckSignatureFrom(ca) == nil
			if signed && !slices.ContainsFunc(found, ca.Equal) {
				found = append(found, ca)
				pending = append(pending, ca)
			}
		}
	}
	return found
}

func isRoot(cert *x509.Certificate) bool {
	return cert.IsCA && bytes.Equal(cert.RawIssuer, cert.RawSubject)
}

// bundlesCAs reports whether the certificate's file also has CAs to trust, as that of cert issue --out - does.
func (h *Holding) bundlesCAs() bool {
	certs := certificatesOf(split(h.CertFile.Content))
	return slices.ContainsFunc(certs[1:], isRoot)
}

// A caUpdate tells the entries of a CA file that are the cluster's from those of others.
type caUpdate struct {
	Issued
	leaves  []*x509.Certificate // the old and the new certificate
	links   []*x509.Certificate // may connect a leaf or a retired CA to a root
	current []*x509.Certificate // of Issued.CAPEM
}

func newCAUpdate(h *Holding, issued Issued) caUpdate {
	oldChain := certificatesOf(split(h.CertFile.Content))
	newChain := certificatesOf(split(issued.CertPEM))
	return caUpdate{
		Issued:  issued,
		leaves:  []*x509.Certificate{h.Leaf, newChain[0]},
		links:   slices.Concat(oldChain[1:], newChain[1:], issued.Active, issued.Retired),
		current: certificatesOf(split(issued.CAPEM)),
	}
}

// holdsOwnCA reports whether a file has the certificate's CA, or a company's root above it. An earlier CA of the
// cluster counts too, because a renewal may have been unable to update the file.
func (u caUpdate) holdsOwnCA(parts []part) bool {
	own := above(u.leaves, slices.Concat(certificatesOf(parts), u.links))
	own = slices.Concat(own, u.Active, u.Retired)
	return slices.ContainsFunc(parts, func(p part) bool { return p.isAny(own) })
}

// missing returns the current CAs that a file lacks.
func (u caUpdate) missing(parts []part) []*x509.Certificate {
	has := certificatesOf(parts)
	return slices.DeleteFunc(slices.Clone(u.current), func(ca *x509.Certificate) bool { return slices.ContainsFunc(has, ca.Equal) })
}

// outdated returns the entries of a file that conclave has put there, and that clients must no longer trust.
func (u caUpdate) outdated(parts []part) []*x509.Certificate {
	candidates := slices.Concat(certificatesOf(parts), u.links)
	former := slices.Concat(u.Retired, above(u.Retired, candidates))
	for i, p := range parts[:len(parts)-1] {
		if bytes.HasSuffix(p.text, []byte(pemfile.OtherCAsHeading)) && parts[i+1].cert != nil {
			former = append(former, parts[i+1].cert) // later entries may have been appended by a user
		}
	}

	inUse := slices.Concat(u.current, above(u.leaves[1:], candidates))
	return slices.DeleteFunc(former, func(ca *x509.Certificate) bool {
		inFile := slices.ContainsFunc(parts, func(p part) bool { return p.cert != nil && p.cert.Equal(ca) })
		return !inFile || slices.ContainsFunc(inUse, ca.Equal)
	})
}

// apply returns the parts of a file with the current CAs in place of the cluster's earlier ones.
func (u caUpdate) apply(parts []part) (updated []part, changed bool) {
	outdated := u.outdated(parts)
	if len(outdated) == 0 && len(u.missing(parts)) == 0 {
		return parts, false
	}

	updated = slices.Clone(parts)
	for i, p := range updated {
		updated[i].text = bytes.TrimSuffix(p.text, []byte(pemfile.OtherCAsHeading))
	}
	isClusters := func(p part) bool { return p.isAny(outdated) || p.isAny(u.current) }
	return replace(updated, isClusters, u.CAPEM), true
}

// hasForeign reports whether a file has a block besides the cluster's current and earlier CAs.
func (u caUpdate) hasForeign(parts []part) bool {
	own := slices.Concat(u.current, u.outdated(parts))
	return slices.ContainsFunc(parts, func(p part) bool { return p.kind != "" && !p.isAny(own) })
}

// checkBeside returns why the ca.pem beside a certificate must stay as it is.
func (u caUpdate) checkBeside(f *File) error {
	if f.Target != "" && u.hasForeign(split(f.Content)) { // a copy would miss later changes of the target
		return errors.New("it is a symbolic link to a file that others use too")
	}
	return f.Unreplaceable
}

// checkNamed is checkBeside for a file elsewhere. It is stricter, because conclave has not created that file, and a
// server may verify its clients with it.
func (u caUpdate) checkNamed(f *File) error {
	own := slices.Concat(u.Active, u.Retired)
	isOther := func(p part) bool { return p.kind != "" && !p.isAny(own) }

	switch {
	case f.Target != "":
		return errors.New("it is a symbolic link")
	case len(own) == 0:
		return errors.New("the cluster did not list its CAs")
	case slices.ContainsFunc(split(f.Content), isOther):
		return errors.New("it contains something other than this cluster's CAs")
	case slices.ContainsFunc(split(u.CAPEM), isOther):
		return errors.New("the cluster also uses an external CA")
	}
	return f.Unreplaceable
}
