package oidc

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestLogin_badClaims(t *testing.T) {
	b := newFixture(t)
	now := start.Unix()
	for _, c := range []struct {
		claims object
		reason string
	}{
		{object{"exp": now - 1}, "expired at 2030-05-01T11:59:59Z, and it is 2030-05-01T12:00:00Z"},
		{object{"exp": now}, "expired at"},
		{object{"exp": nil}, "has no exp"},
		{object{"exp": 0}, "expired at 1970"},
		{object{"exp": "4000000000"}, "not a number"},
		{object{"nbf": "0"}, "not a number"},
		{object{"nbf": now + 61}, "not valid before 2030-05-01T12:01:01Z"},
		{object{"padding": strings.Repeat("x", MaxToken)}, "longer than 16384 bytes"},
		{object{"iss": nil}, "iss is missing, and no rule has this issuer"},
		{object{"iss": b.issuer.url + "/"}, "no rule has this issuer"},
		{object{"iss": []string{b.issuer.url}}, `iss is ["https`},
		{object{"iss": object{}}, "iss is {}"},
		{object{"aud": nil}, `rule app: aud is missing, but must include "conclave"`},
		{object{"aud": "conclave2"}, `aud is "conclave2"`},
		{object{"aud": "other conclave"}, `aud is "other conclave"`},
		{object{"aud": []string{}}, "aud is []"},
		{object{"aud": []any{"conclave", 1}}, `aud is ["conclave",1]`},
		{object{"aud": object{"conclave": true}}, `aud is {"conclave":true}`},
		{object{"sub": nil}, `rule app: sub is missing, but must be "web"`},
		{object{"sub": "Web"}, `sub is "Web"`},
		{object{"sub": "web2"}, `sub is "web2"`},
		{object{"sub": []string{"web"}}, `sub is ["web"]`},
		{object{"sub": object{"web": "web"}}, `sub is {"web":"web"}`},
	} {
		b.wantRefused(b.token(c.claims), c.reason)
	}
	b.issuer.wantRequests(t) // only a token with the right claims causes a fetch

	for _, claims := range []object{nil, {"exp": now + 1}, {"nbf": now + 60}, {"aud": []string{"conclave"}}, {"aud": []string{"other", "conclave"}}} {
		b.wantUser(b.token(claims), "app")
	}
}

func TestLogin_everyClaimMustMatch(t *testing.T) {
	b := newFixture(t)
	b.setRule("app", func(r *pb.LoginRule) { r.Claims["repository_id"] = "74" })
	b.wantRefused(b.token(nil), "repository_id is missing")
	b.wantRefused(b.token(object{"repository_id": 74}), `repository_id is 74, but must be "74"`)
	b.wantRefused(b.token(object{"repository_id": "74", "sub": "db"}), `sub is "db"`)
	b.wantUser(b.token(object{"repository_id": "74"}), "app")
}

func TestLogin_emailMustBeVerified(t *testing.T) {
	b := newFixture(t)
	b.setRule("app", func(r *pb.LoginRule) { r.Claims = map[string]string{"email": "alice@example.com"} })
	for shown, value := range map[string]any{"missing": nil, "false": false, `"true"`: "true", "1": 1} {
		b.wantRefused(b.token(object{"email": "alice@example.com", "email_verified": value}), "email_verified is "+shown+", but must be true")
	}
	b.wantUser(b.token(object{"email": "alice@example.com", "email_verified": true}), "app")
}

func TestLogin_badSignatures(t *testing.T) {
	const symmetric, malformed = "not signed with RSA, ECDSA or EdDSA", "not a JWT"
	b := newFixture(t)
	b.issuer.signer = signer{"rsa", jwt.SigningMethodRS256, rsaKey()}
	b.issuer.publish(b.issuer.public())
	claims := b.claims(nil)
	header := object{"kid": "rsa"}

	der, err := x509.MarshalPKIXPublicKey(rsaKey().Public())
	testkit.Must(t, err)
	jwk, err := json.Marshal(b.issuer.public())
	testkit.Must(t, err)
	for _, secret := range [][]byte{der, jwk, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})} {
		b.wantRefused(sign(t, jwt.SigningMethodHS256, secret, header, claims), symmetric)
	}

	for _, alg := range []any{"none", "None", "", nil, []string{"RS256"}} {
		b.wantRefused(sign(t, jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, object{"alg": alg}, claims), symmetric)
	}
	b.wantRefused(sign(t, jwt.SigningMethodRS256, rsaKey(), object{"crit": []string{"b64"}, "b64": true}, claims), "crit")
	b.wantRefused(b.token(object{"events": object{}}), "not an ID token")

	good := strings.Split(b.token(nil), ".")
	otherSubject := strings.Split(b.token(object{"sub": "db"}), ".")
	signed := good[0] + "." + good[1]
	for token, reason := range map[string]string{
		signed + ".":                                noKey,
		signed + "." + otherSubject[2]:              noKey,
		newSigner(t, "rsa").sign(t, claims):         noKey,
		signed:                                      malformed,
		signed + "." + good[2] + ".":                malformed,
		"Bearer " + signed + "." + good[2]:          malformed,
		"a-password-that-was-sent-instead":          malformed,
		strings.Repeat("not parsed", MaxToken/10+1): "longer than",
	} {
		if b.wantRefused(token, reason).GetLogin().GetVerified() {
			t.Errorf("%.40s counts as verified", token)
		}
	}
	b.wantUser(b.token(nil), "app")
}

// A token cannot supply its own key, or the address of one.
func TestLogin_ignoresKeysInToken(t *testing.T) {
	b := newFixture(t)
	named := newIssuer(t)
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"})
	key := pkitest.KeyOf(t, ca)
	public := jose.JSONWebKey{Key: key.Public()}
	named.publish(public)
	for _, header := range []object{
		{"jwk": public}, {"jku": named.url + "/keys"}, {"x5u": named.url + "/keys"}, {"kid": named.url + "/keys"},
		{"x5c": []string{base64.StdEncoding.EncodeToString(ca.Certificate().Raw)}}, {"kid": object{}},
	} {
		b.advance(fetchInterval)
		b.wantRefused(sign(t, jwt.SigningMethodES256, key, header, b.claims(nil)), noKey)
	}
	b.wantRefused(sign(t, jwt.SigningMethodES256, key, nil, b.claims(object{"iss": named.url})), "no rule has this issuer")
	named.wantRequests(t)
}

func TestLogin_keyTypes(t *testing.T) {
	b := newFixture(t)
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	testkit.Must(t, err)
	signers := []signer{
		b.issuer.signer, {"rs", jwt.SigningMethodRS256, rsaKey()}, {"ps", jwt.SigningMethodPS512, rsaKey()},
		{"p384", jwt.SigningMethodES384, p384}, {"ed", jwt.SigningMethodEdDSA, ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))},
	}
	keys := []any{object{"kty": "unknown"}, "not a key"}
	for _, s := range signers {
		keys = append(keys, s.public())
	}
	b.issuer.publish(keys...)

	for _, s := range signers {
		b.wantUser(s.sign(t, b.claims(nil)), "app")
		b.wantUser(sign(t, s.method, s.key, nil, b.claims(nil)), "app") // without a key ID
	}
}

func TestLogin_unusableKeys(t *testing.T) {
	b := newFixture(t)
	weak, err := rsa.GenerateKey(rand.Reader, 1024)
	testkit.Must(t, err)
	claims := b.claims(nil)
	issuerKey := b.issuer.key
	secret := []byte("a secret that the issuer publishes")

	for _, c := range []struct {
		key           jose.JSONWebKey
		token, reason string
	}{
		{jose.JSONWebKey{Key: secret, Algorithm: "HS256"}, sign(t, jwt.SigningMethodHS256, secret, nil, claims), "not signed with RSA"},
		{jose.JSONWebKey{Key: secret}, b.token(nil), "has no usable signing key"},
		{jose.JSONWebKey{Key: issuerKey}, b.token(nil), "has no usable signing key"}, // anybody can sign with it
		{jose.JSONWebKey{Key: weak.Public()}, sign(t, jwt.SigningMethodRS256, weak, nil, claims), "RSA key of 1024 bits"},
		{jose.JSONWebKey{Key: issuerKey.Public(), Use: "enc"}, b.token(nil), "has no usable signing key"},
		{jose.JSONWebKey{Key: issuerKey.Public(), Algorithm: "ECDH-ES"}, b.token(nil), noKey},
		{jose.JSONWebKey{Key: issuerKey.Public(), KeyID: "another"}, b.token(nil), noKey},
	} {
		b.advance(keyLifetime)
		b.issuer.publish(c.key)
		b.wantRefused(c.token, c.reason)
	}

	b.advance(keyLifetime)
	b.issuer.publish(jose.JSONWebKey{Key: issuerKey.Public(), Use: "sig", Algorithm: "ES256"})
	b.wantUser(b.token(nil), "app")
}

// Slightly malformed keys are accepted: some issuers publish them, and their users cannot change that.
func TestLogin_sloppyKeys(t *testing.T) {
	b := newFixture(t)
	for _, extra := range []object{{"x5c": []string{"-----BEGIN CERTIFICATE-----"}}, {"x5t": "0a1b="}, {"use": "jwt-svid"}, {}} {
		text, err := b.issuer.public().MarshalJSON()
		testkit.Must(t, err)
		testkit.Must(t, json.Unmarshal(text, &extra))
		extra["x"] = fmt.Sprint(extra["x"], "=")
		b.advance(keyLifetime)
		b.issuer.publish(extra)
		b.wantUser(b.token(nil), "app")
	}
}

// All tokens of one pod have the same caller, so that a crash loop replaces the pod's own certificates.
func TestLogin_identifiesCaller(t *testing.T) {
	b := newFixture(t)
	for n, pod := range []string{"web-0", "web-0", "web-1"} {
		b.wantUser(b.token(object{
			"jti": n, "iat": n, "nbf": n, "uti": n, "exp": start.Unix() + int64(100+n),
			"kubernetes.io": object{"pod": object{"name": pod}, "warnafter": n},
		}), "app")
	}

	first := b.callers[0]
	samePod := b.callers[1]
	otherPod := b.callers[2]
	if !bytes.Equal(first.Login.GetCaller(), samePod.Login.GetCaller()) || bytes.Equal(first.Login.GetCaller(), otherPod.Login.GetCaller()) {
		t.Errorf("callers %v, %v and %v; want only the first two to be equal", first.Login, samePod.Login, otherPod.Login)
	}
	if first.Name != "login rule app for pod web-0" {
		t.Errorf("the inventory names the caller %q", first.Name)
	}
}

// Only tokens that the key has signed are verified, and all messages about a token are short, valid text.
func FuzzParse(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	s := signer{"ed", jwt.SigningMethodEdDSA, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	rule := &pb.LoginRule{Audience: "conclave", Claims: map[string]string{"sub": "web", "email": "a@example.com"}}
	const header, claims = `{"alg":"EdDSA","kid":"ed"}`, `{"aud":["conclave"],"sub":"web","exp":2e9,"nbf":1,"kubernetes.io":{"pod":{"name":"p"}}}`
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(header)) + "." + encode([]byte(claims))
	signature, err := s.method.Sign(signed, s.key)
	testkit.Must(tf, err)

	f.Add(header, claims, encode(signature))
	f.Add(header, `{"aud":"conclave","sub":"web","email":"a@example.com","exp":1e300,"kubernetes.io":[]}`, encode(signature))
	f.Add(`{"alg":"RS256","kid":{},"crit":null}`, "null", "")
	f.Add(`{"alg":"none"}`, claims, "")

	f.Fuzz(func(t *testing.T, header, claims, signature string) {
		content := encode([]byte(header)) + "." + encode([]byte(claims))
		token, err := Parse(content + "." + signature)
		if err != nil {
			if strings.Contains(err.Error(), content) {
				t.Errorf("the error contains the token: %v", err)
			}
			return
		}

		if token.signedBy([]jose.JSONWebKey{s.public()}) == nil && content != signed {
			t.Error("a changed token is verified")
		}

		texts := token.Claims("kubernetes.io")
		for _, err := range []error{token.CheckTimes(start), token.match(rule)} {
			if err != nil {
				texts = append(texts, err.Error())
			}
		}
		if slices.ContainsFunc(texts, func(s string) bool { return len(s) > 4096 || !utf8.ValidString(s) || strings.ContainsAny(s, "\n\x1b") }) {
			t.Errorf("unsuitable for a log: %q", texts)
		}

		if bytes.Equal(token.caller("a"), token.caller("b")) {
			t.Error("two rules share a caller")
		}
	})
}

func TestParse_finalNewline(t *testing.T) {
	const token = "eyJhbGciOiJSUzI1NiJ9.e30.c2ln" // RS256, no claims
	for _, newline := range []string{"\n", "\r\n"} {
		if _, err := Parse(token + newline); err != nil {
			t.Errorf("%q: %v", newline, err)
		}
	}
}
