package conclavepb

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The defaults of a login rule.
const (
	DefaultLoginLifetime     = 24 * time.Hour
	DefaultLoginCertificates = 10000
)

const (
	// LoginCapacity is the size of the inventory up to which logins add records. Its last quarter is reserved for
	// administrators and members.
	LoginCapacity = 3 << 14

	maxLoginLifetime = 30 * 24 * time.Hour
	maxLoginClaims   = 16
	maxLoginText     = 512 // characters of a URL, an audience or a claim
	maxLoginUser     = 64  // characters, as in a common name
	maxLoginCA       = 32 << 10
)

var loginRuleName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$`)

// Complete fills in the defaults of a rule, and returns an error if the rule is invalid. It must be called
// before the rule enters the log.
func (r *LoginRule) Complete() error {
	if !loginRuleName.MatchString(r.GetName()) {
		return fmt.Errorf("invalid rule name %.70q: use up to 63 letters, digits and ._@-, starting with a letter or digit", r.GetName())
	}

	r.LifetimeSeconds = cmp.Or(r.GetLifetimeSeconds(), int64(DefaultLoginLifetime.Seconds()))
	r.Ca = strings.TrimSpace(r.GetCa()) // a difference would revoke certificates
	r.MaxCertificates = cmp.Or(r.GetMaxCertificates(), DefaultLoginCertificates)

	switch {
	case r.GetLifetimeSeconds() < 0 || r.GetLifetimeSeconds() > int64(maxLoginLifetime.Seconds()):
		return errors.New("the lifetime must be from 1s to 30d")
	case r.GetMaxCertificates() > LoginCapacity:
		return fmt.Errorf("max-certificates must be from 1 to %d", LoginCapacity)
	case len(r.GetClaims()) == 0 || len(r.GetClaims()) > maxLoginClaims:
		return fmt.Errorf("a rule requires 1 to %d claims that identify the caller, such as sub; without one, it would accept every user of the issuer", maxLoginClaims)
	case strings.Contains(r.GetCa(), "PRIVATE KEY"):
		return errors.New("the CA contains a private key: specify only certificates")
	case len(r.GetCa()) > maxLoginCA || (r.GetCa() != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(r.GetCa()))):
		return fmt.Errorf("the CA must be up to %d bytes of certificates in PEM format", maxLoginCA)
	}

	err := cmp.Or(CheckIssuerURL("the issuer", r.GetIssuer()), checkText("the audience", r.GetAudience(), maxLoginText), checkText("the user", r.GetUser(), maxLoginUser))
	if r.GetKeyUrl() != "" {
		err = cmp.Or(err, CheckIssuerURL("the key URL", r.GetKeyUrl()))
	}
	for _, name := range slices.Sorted(maps.Keys(r.GetClaims())) {
		if slices.Contains([]string{"iss", "aud", "exp", "nbf", "iat", "auth_time", "email_verified"}, name) {
			return fmt.Errorf("the claim %s does not identify a caller: use another one, such as sub", name)
		}
		err = cmp.Or(err, checkText("the name of a claim", name, maxLoginText), checkText("the value of a claim", r.GetClaims()[name], maxLoginText))
	}
	return cmp.Or(err, r.CheckOwner())
}

func checkText(field, text string, limit int) error {
	switch {
	case text == "":
		return fmt.Errorf("%s is required", field)
	case utf8.RuneCountInString(text) > limit:
		return fmt.Errorf("%s is longer than %d characters", field, limit)
	case !utf8.ValidString(text), strings.TrimSpace(text) != text, strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }):
		return fmt.Errorf("%s contains an invisible character, or begins or ends with a space", field)
	}
	return nil
}

// CheckIssuerURL returns an error unless keys can be fetched safely from a URL. The error does not repeat it.
func CheckIssuerURL(field, text string) error {
	if err := checkText(field, text, maxLoginText); err != nil {
		return err
	}
	if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil {
		return fmt.Errorf("%s must be an https URL without a user or password", field)
	}
	return nil
}

// Includes reports whether r allows everything that old does, so that the certificates of old stay valid. The
// result decides what an entry of the log does, so it must be the same in every version.
func (r *LoginRule) Includes(old *LoginRule) bool {
	sameAccess := r.GetUser() == old.GetUser() && (r.GetAllowRoot() || !old.GetAllowRoot())
	sameLimits := r.GetLifetimeSeconds() >= old.GetLifetimeSeconds() && r.GetMaxCertificates() >= old.GetMaxCertificates()
	return r.AcceptsTokensOf(old) && sameAccess && sameLimits
}

// AcceptsTokensOf reports whether r accepts every token that another rule does.
func (r *LoginRule) AcceptsTokensOf(other *LoginRule) bool {
	for name, value := range r.GetClaims() {
		if other.GetClaims()[name] != value {
			return false
		}
	}
	return r.SameKeys(other) && r.GetAudience() == other.GetAudience()
}

// SameKeys reports whether two rules trust the same keys.
func (r *LoginRule) SameKeys(other *LoginRule) bool {
	return r.GetIssuer() == other.GetIssuer() && r.GetKeyUrl() == other.GetKeyUrl() && r.GetCa() == other.GetCa()
}

// ClaimList returns the claims of a rule as name=value, sorted.
func (r *LoginRule) ClaimList() (list []string) {
	for name, value := range r.GetClaims() {
		list = append(list, name+"="+value)
	}
	slices.Sort(list)
	return list
}
