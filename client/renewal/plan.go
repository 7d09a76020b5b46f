package renewal

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// A Policy has the user's choices.
type Policy struct {
	// Force renews a certificate that is not due.
	Force bool
	// NewKey replaces any key, and implies Force.
	NewKey bool
	// KeepKey never replaces the key. Two files cannot be replaced atomically, so a command that starts meanwhile
	// would find a key that does not match.
	KeepKey bool
	// OtherCredentials says that the user has chosen who asks: another certificate, or the key of a CA.
	OtherCredentials bool
}

// Due reports whether a certificate must be renewed now. rotated says that a rotation has replaced its CA.
func (p Policy) Due(cert *x509.Certificate, now time.Time, rotated bool) bool {
	return p.Force || p.NewKey || rotated || !now.Before(certificate.RenewAt(cert))
}

// An Asker is whose credentials request a renewal.
type Asker int

const (
	// Holder is the certificate itself. If the cluster refuses it, nobody else asks: a timer must not get around
	// a revocation with the context of whoever runs it.
	Holder Asker = iota
	// Caller is whoever the command's flags or context identify.
	Caller
)

// A Plan says how a certificate is renewed.
type Plan struct {
	Holding *Holding
	// Request lacks the CSR.
	Request certificate.Request
	Asker   Asker

	NewKey bool
	// KeyKept is why the key is not replaced. It is empty if it is, or if the Policy never does so.
	KeyKept string
}

// Plan decides who asks for the renewal of a certificate, and with which key. Its error is a *FileError.
func (p Policy) Plan(h *Holding) (Plan, error) {
	request, err := certificate.Renewal(h.Leaf)
	if err != nil {
		return Plan{}, &FileError{fmt.Errorf("%s: %w", h.CertFile.Path, err)}
	}

	plan := Plan{Holding: h, Request: request, Asker: Holder}
	if p.OtherCredentials || !isForClients(h.Leaf) {
		plan.Asker = Caller
	}

	switch {
	case p.NewKey && h.KeyFile != nil:
		plan.NewKey = true
	case h.KeyErr != nil:
		return plan, &FileError{h.KeyErr}
	case !p.KeepKey:
		plan.KeyKept = whyKeepKey(h)
		plan.NewKey = plan.KeyKept == ""
	}

	if !plan.NewKey && !certificate.Matches(h.Leaf, h.Key) {
		err := fmt.Errorf("the key in %s does not belong to %s: specify the right file with --key-file", h.KeyFile.Path, h.CertFile.Path)
		return plan, &FileError{err}
	}
	return plan, nil
}

// isForClients reports whether a certificate can identify a client. Members reject any other, and report a lockout.
func isForClients(cert *x509.Certificate) bool {
	return slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
}

// whyKeepKey returns "" for a key that conclave has generated, as far as it can tell. Any other may have more uses.
func whyKeepKey(h *Holding) string {
	file := h.KeyFile
	inUsualPlace := file == h.CertFile || filepath.Base(file.Path) == filepath.Base(siblingKey(h.CertFile.Path))
	switch {
	case !hasOwnType(h):
		return "it is not of the type that conclave generates"
	case !inUsualPlace:
		return "its file is not named " + filepath.Base(siblingKey(h.CertFile.Path))
	case file.Target != "": // the directories of the target may be all that protects it
		return "its file is a symbolic link"
	case h.CertFile.Target != "": // the target would be left without its key
		return "the certificate's file is a symbolic link"
	case file.Unreplaceable != nil:
		return "its file cannot be replaced: " + file.Unreplaceable.Error()
	}
	return ""
}

// hasOwnType reports whether a key is on the curve P-256, and in PKCS#8. cfssl and openssl ecparam write SEC 1.
func hasOwnType(h *Holding) bool {
	key, ok := h.Key.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return false
	}

	parts := split(h.KeyFile.Content)
	first := slices.IndexFunc(parts, part.isKey)
	return first >= 0 && slices.Contains([]string{"PRIVATE KEY", "ENCRYPTED PRIVATE KEY"}, parts[first].kind)
}
