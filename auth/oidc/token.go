package oidc

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// MaxToken bounds a token, in bytes.
const MaxToken = 16 << 10

// clockSkew is how far the clock of an issuer may be ahead. An expired token gets no such allowance.
const clockSkew = time.Minute

// algorithms are the asymmetric ones. With any other, the issuer's public key would be enough to sign.
var algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}

// Token is a well-formed JWT. Nothing in it is trusted before signedBy has succeeded.
type Token struct {
	jwt    *jwt.Token
	claims jwt.MapClaims
}

// Parse reads a token without verifying it. Its errors never contain the token.
func Parse(text string) (*Token, error) {
	if len(text) > MaxToken {
		return nil, fmt.Errorf("the token is longer than %d bytes", MaxToken)
	}
	text = strings.TrimRight(text, "\r\n") // a client may send the contents of a file

	t := &Token{claims: jwt.MapClaims{}}
	var err error
	switch t.jwt, _, err = jwt.NewParser().ParseUnverified(text, t.claims); {
	case errors.Is(err, jwt.ErrTokenMalformed):
		return nil, errors.New("the token is not a JWT, which has three parts and begins with eyJ")
	case err != nil || !slices.Contains(algorithms, t.jwt.Method.Alg()):
		return nil, errors.New("the token is not signed with RSA, ECDSA or EdDSA")
	case t.jwt.Header["crit"] != nil: // RFC 7515, section 4.1.11
		return nil, errors.New("the token requires an unsupported extension (crit)")
	case t.claims["events"] != nil: // RFC 8417, section 4.1
		return nil, errors.New("the token reports an event, such as a logout, and is not an ID token")
	}
	return t, nil
}

// CheckTimes returns an error unless the token has an expiry, and is valid at a time.
func (t *Token) CheckTimes(now time.Time) error {
	expiry, _ := t.claims.GetExpirationTime() // nil if it has the wrong type
	notBefore, err := t.claims.GetNotBefore()
	stamp := func(at time.Time) string { return at.UTC().Format(time.RFC3339) }
	switch {
	case expiry == nil || err != nil:
		return errors.New("the token has no exp, or its exp or nbf is not a number")
	case !now.Before(expiry.Time):
		return fmt.Errorf("the token expired at %s, and it is %s", stamp(expiry.Time), stamp(now))
	case notBefore != nil && notBefore.After(now.Add(clockSkew)):
		return fmt.Errorf("the token is not valid before %s, and it is %s", stamp(notBefore.Time), stamp(now))
	}
	return nil
}

// match returns an error unless the token has the audience and the claims of a rule.
func (t *Token) match(rule *pb.LoginRule) error {
	if audiences, _ := t.claims.GetAudience(); !slices.Contains(audiences, rule.GetAudience()) {
		return fmt.Errorf("aud is %s, but must include %q", t.formatClaim("aud"), rule.GetAudience())
	}
	for _, name := range slices.Sorted(maps.Keys(rule.GetClaims())) {
		if want := rule.GetClaims()[name]; t.claims[name] != want {
			return fmt.Errorf("%s is %s, but must be %q", name, t.formatClaim(name), want)
		}
	}
	if verified, _ := t.claims["email_verified"].(bool); rule.GetClaims()["email"] != "" && !verified {
		return fmt.Errorf("email_verified is %s, but must be true; if the issuer omits it, match sub or oid instead of email",
			t.formatClaim("email_verified"))
	}
	return nil
}

// formatClaim returns the beginning of a claim in JSON, so that its type is visible.
func (t *Token) formatClaim(name string) string {
	value, ok := t.claims[name]
	if !ok {
		return "missing"
	}
	var text strings.Builder
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false)
	_ = out.Encode(value) // it was decoded from JSON
	return fmt.Sprintf("%.200s", strings.TrimSpace(text.String()))
}

var errSignature = errors.New("no key of the issuer verifies the signature")

// signedBy returns errSignature unless one of the keys has signed the token.
func (t *Token) signedBy(keys []jose.JSONWebKey) error {
	id, hasID := t.jwt.Header["kid"]
	var set jwt.VerificationKeySet
	for _, k := range keys {
		sameID := !hasID || k.KeyID == "" || id == k.KeyID
		if sameID && (k.Algorithm == "" || k.Algorithm == t.jwt.Method.Alg()) {
			set.Keys = append(set.Keys, k.Key)
		}
	}
	_, err := jwt.Parse(t.jwt.Raw, func(*jwt.Token) (any, error) { return set, nil }, jwt.WithValidMethods(algorithms), jwt.WithoutClaimsValidation())
	if err != nil {
		return errSignature
	}
	return nil
}

// Claims returns the claims that identify the caller, and those with the given names, as name=value.
func (t *Token) Claims(names ...string) (list []string) {
	names = append([]string{"iss", "sub", "aud", "email", "oid", "run_id", "jti"}, names...)
	for i, name := range names {
		if _, ok := t.claims[name]; ok && !slices.Contains(names[:i], name) {
			list = append(list, name+"="+t.formatClaim(name))
		}
	}
	if pod := t.pod(); pod != "" {
		list = append(list, fmt.Sprintf("pod=%.253q", pod))
	}
	return list
}

// pod returns the name of the pod in a Kubernetes token, or "".
func (t *Token) pod() string {
	kubernetes, _ := t.claims["kubernetes.io"].(map[string]any)
	pod, _ := kubernetes["pod"].(map[string]any)
	name, _ := pod["name"].(string)
	return name
}

// holder describes the caller for the inventory.
func (t *Token) holder() string {
	if pod := t.pod(); pod != "" {
		return "pod " + pod
	}
	subject, _ := t.claims.GetSubject()
	return strings.TrimSpace(subject)
}

// caller returns what all tokens of one pod, job or person have in common: a hash of their claims, without
// those that differ from token to token. The subject alone would not tell the pods of a service account apart.
func (t *Token) caller(rule string) []byte {
	stable := maps.Clone(t.claims)
	for _, name := range []string{"exp", "nbf", "iat", "auth_time", "jti", "nonce", "at_hash", "c_hash", "sid", "uti", "aio", "rh"} {
		delete(stable, name) // the last three are Microsoft Entra's
	}
	if kubernetes, ok := stable["kubernetes.io"].(map[string]any); ok {
		delete(kubernetes, "warnafter") // a time, in the tokens that pods get by default
	}
	text, _ := json.Marshal([]any{rule, stable}) // sorts the keys
	sum := sha256.Sum256(text)
	return sum[:]
}
