package certificate

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// uriScheme is the scheme of the URI that names the holder of a certificate.
const uriScheme = "conclave"

// maxCN is the longest common name X.509 allows (RFC 5280, ub-common-name).
const maxCN = 64

// ErrUnnamed means that a certificate has no conclave URI. That is so for the operator's own
// certificates.
var ErrUnnamed = errors.New("certificate identifies no member")

// Name is the holder of a certificate: a member or a user of a trust domain.
type Name struct {
	TrustDomain string
	Member      uint64 // 0 for a user
	User        string // "" for a member
	Login       bool   // the user's certificate was issued for an OIDC token
}

// maxTrustDomain is the length of the longest DNS label.
const maxTrustDomain = 63

// IsTrustDomain reports whether s can be the id of a trust domain.
func IsTrustDomain(s string) bool {
	for i, c := range []byte(s) {
		switch {
		case 'a' <= c && c <= 'z', '0' <= c && c <= '9':
		case i > 0 && (c == '.' || c == '-'):
		default:
			return false
		}
	}
	return s != "" && len(s) <= maxTrustDomain
}

// URI returns the name as certificates contain it:
// conclave://<trust-domain>/member/<id as %016x>, .../user/<name> or .../login/<name>.
func (n Name) URI() *url.URL {
	kind := "/user/"
	if n.Login {
		kind = loginPath
	}
	u := &url.URL{Scheme: uriScheme, Host: n.TrustDomain, Path: kind + n.User}
	if n.Member != 0 {
		u.Path = fmt.Sprintf("/member/%016x", n.Member)
	} else {
		// Escaped whole: a name with a slash or semicolon stays one segment.
		u.RawPath = kind + url.PathEscape(n.User)
	}
	return u
}

// loginPath marks the certificates from logins. The mark is in the certificate, so that its restrictions also
// hold in a restored cluster that has no record of it. Versions without logins reject such a name.
const loginPath = "/login/"

// IsLogin reports whether a certificate was issued for an OIDC token. It is cheap enough for every request.
func IsLogin(cert *x509.Certificate) bool {
	return len(cert.URIs) == 1 && cert.URIs[0].Scheme == uriScheme && strings.HasPrefix(cert.URIs[0].Path, loginPath)
}

// String returns the name for messages.
func (n Name) String() string {
	if n.Member != 0 {
		return fmt.Sprintf("member %x", n.Member)
	}
	return fmt.Sprintf("user %q", n.User)
}

// NameOf reads the holder's name from a certificate. It does not verify the
// certificate. The error wraps ErrUnnamed when there is no conclave URI.
func NameOf(cert *x509.Certificate) (Name, error) {
	found := make([]*url.URL, 0, 1)
	for _, u := range cert.URIs {
		if u.Scheme == uriScheme {
			found = append(found, u)
		}
	}
	switch len(found) {
	case 0:
		return Name{}, fmt.Errorf("certificate of %q: %w", cert.Subject.CommonName, ErrUnnamed)
	case 1:
		return parseName(found[0])
	default:
		return Name{}, fmt.Errorf("certificate of %q has %d conclave names", cert.Subject.CommonName, len(found))
	}
}

// parseName is the inverse of Name.URI. It must be cheap, because it runs for each request with a client certificate.
func parseName(u *url.URL) (Name, error) {
	hasExtras := u.RawQuery != "" || u.Fragment != "" || u.User != nil
	if !IsTrustDomain(u.Host) || hasExtras {
		return Name{}, malformedName(u)
	}

	n := Name{TrustDomain: u.Host}
	if hex, ok := strings.CutPrefix(u.Path, "/member/"); ok {
		id, err := strconv.ParseUint(hex, 16, 64)
		if err != nil || id == 0 {
			return Name{}, malformedName(u)
		}
		n.Member = id
	} else if user, ok := strings.CutPrefix(u.Path, "/user/"); ok && CheckUser(user) == nil {
		n.User = user
	} else if user, ok := strings.CutPrefix(u.Path, loginPath); ok && CheckUser(user) == nil {
		n.User = user
		n.Login = true
	}

	if (n.Member == 0 && n.User == "") || !n.spelledAs(u) {
		return Name{}, malformedName(u)
	}
	return n, nil
}

func malformedName(u *url.URL) error {
	return fmt.Errorf("malformed conclave name %q in a certificate", u)
}

// spelledAs reports whether u, from which n was parsed, is its only valid spelling. This ensures that
// different names never look alike.
func (n Name) spelledAs(u *url.URL) bool {
	needsNoEscapes := n.User != "" && url.PathEscape(n.User) == n.User
	if needsNoEscapes && *u == (url.URL{Scheme: uriScheme, Host: u.Host, Path: u.Path}) {
		return true // the common case, without allocations
	}
	return n.URI().String() == u.String()
}

// CheckUser refuses names that cannot be a common name.
func CheckUser(user string) error {
	switch {
	case user == "":
		return errors.New("--cn: a client certificate needs the user's name")
	case !utf8.ValidString(user) || strings.ContainsFunc(user, func(r rune) bool { return !unicode.IsPrint(r) }):
		// Not only control characters: with invisible ones, two users would look like one.
		return fmt.Errorf("--cn %q: control and invisible characters and invalid UTF-8 are not possible in a name", user)
	case strings.TrimSpace(user) != user:
		return fmt.Errorf("--cn %q: leave out the space around the name", user)
	case utf8.RuneCountInString(user) > maxCN:
		return fmt.Errorf("--cn %q: %d characters, a certificate holds at most %d", user, utf8.RuneCountInString(user), maxCN)
	}
	return nil
}
