package token

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// pemPair returns a private key and its public key in PEM format.
func pemPair(t testing.TB, key crypto.Signer, err error) (priv, pub []byte) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
}

func rsaPair(t testing.TB) (priv, pub []byte) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	return pemPair(t, key, err)
}

func ecPair(t testing.TB, curve elliptic.Curve) (priv, pub []byte) {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	return pemPair(t, key, err)
}

func edPair(t testing.TB) (priv, pub []byte) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	return pemPair(t, key, err)
}

func TestJWT_methods(t *testing.T) {
	rsaPriv, rsaPub := rsaPair(t)
	for method, pair := range map[string]func() (priv, pub []byte){
		"RS256": func() ([]byte, []byte) { return rsaPriv, rsaPub }, "RS512": func() ([]byte, []byte) { return rsaPriv, rsaPub },
		"PS256": func() ([]byte, []byte) { return rsaPriv, rsaPub }, "PS384": func() ([]byte, []byte) { return rsaPriv, rsaPub },
		"ES256": func() ([]byte, []byte) { return ecPair(t, elliptic.P256()) },
		"ES384": func() ([]byte, []byte) { return ecPair(t, elliptic.P384()) },
		"ES512": func() ([]byte, []byte) { return ecPair(t, elliptic.P521()) },
		"EdDSA": func() ([]byte, []byte) { return edPair(t) },
		"HS256": func() ([]byte, []byte) { return []byte("a secret of some length"), nil },
		"HS512": func() ([]byte, []byte) { return []byte("a secret of some length"), nil },
	} {
		priv, pub := pair()
		signer, err := newJWT(method, priv, pub, time.Minute)
		if err != nil {
			t.Errorf("%s: %v", method, err)
			continue
		}
		text, err := signer.Issue("", "alice", 12)
		if err != nil {
			t.Fatal(err)
		}

		verifiers := []*JWT{signer}
		if pub != nil {
			verifyOnly, err := newJWT(method, nil, pub, time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := verifyOnly.Issue("", "alice", 12); !errors.Is(err, errVerifyOnly) {
				t.Errorf("%s signs with a public key: %v", method, err)
			}
			verifiers = append(verifiers, verifyOnly)
		}

		for _, v := range verifiers {
			if user, revision, err := v.Verify(text); err != nil || user != "alice" || revision != 12 {
				t.Errorf("%s: %q, %d, %v", method, user, revision, err)
			}

			// Flip one bit in every seventh byte, unless that adds or removes a separator.
			for i := 0; i < len(text); i += 7 {
				forged := []byte(text)
				if forged[i] ^= 1; forged[i] == '.' || text[i] == '.' {
					continue
				}
				if _, _, err := v.Verify(string(forged)); err == nil {
					t.Errorf("%s: accepted a token with byte %d changed", method, i)
				}
			}
		}
	}
}

// A token is refused unless the configured key has signed it with the configured
// method, whatever its header says.
func TestJWT_forged(t *testing.T) {
	priv, pub := rsaPair(t)
	j, err := newJWT("RS256", priv, pub, time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	key, err := jwt.ParseRSAPrivateKeyFromPEM(priv)
	if err != nil {
		t.Fatal(err)
	}
	wrongKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}

	later := time.Now().Add(time.Minute).Unix()
	good := jwt.MapClaims{"username": "root", "revision": 1, "exp": later}
	for name, c := range map[string]struct {
		method jwt.SigningMethod
		key    any
		claims jwt.MapClaims
	}{
		"alg none":            {jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, good},
		"HS with the RSA key": {jwt.SigningMethodHS256, pub, good},
		"another method":      {jwt.SigningMethodPS256, key, good},
		"another key":         {jwt.SigningMethodRS256, wrongKey, good},
		"expired":             {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": "root", "revision": 1, "exp": time.Now().Add(-time.Second).Unix()}},
		"without an expiry":   {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": "root", "revision": 1}},
		"without a user":      {jwt.SigningMethodRS256, key, jwt.MapClaims{"revision": 1, "exp": later}},
		"without a revision":  {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": "root", "exp": later}},
		"a numeric user":      {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": 5, "revision": 1, "exp": later}},
		"a negative revision": {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": "root", "revision": -1, "exp": later}},
		"not yet valid":       {jwt.SigningMethodRS256, key, jwt.MapClaims{"username": "root", "revision": 1, "exp": later, "nbf": later}},
	} {
		text, err := jwt.NewWithClaims(c.method, c.claims).SignedString(c.key)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := j.Verify(text); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}

	text, err := jwt.NewWithClaims(jwt.SigningMethodRS256, good).SignedString(key)
	if err != nil {
		t.Fatal(err)
	}
	if user, _, err := j.Verify(text); err != nil || user != "root" {
		t.Error(user, err)
	}
}

func TestParse_options(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	priv, pub := ecPair(t, elliptic.P256())
	_, otherPub := ecPair(t, elliptic.P256())
	_, largePub := ecPair(t, elliptic.P384())
	key := write("key", priv)
	public := write("pub", pub)
	mismatchedPubFile := write("other", otherPub)
	p384PubFile := write("large", largePub)

	for value, want := range map[string]string{
		"simple":                                "",
		"jwt,sign-method=ES256,priv-key=" + key: "",
		"jwt,priv-key=" + key + ",pub-key=" + public + ",sign-method=ES256,ttl=10m": "",
		"jwt,sign-method=ES256,pub-key=" + public:                                   "",
		"":                                      "neither simple nor jwt",
		"opaque":                                "neither simple nor jwt",
		"simple,ttl=5m":                         "simple takes no options",
		"jwt":                                   "sign-method=:",
		"jwt,sign-method=none":                  "sign-method=none",
		"jwt,sign-method=ES256":                 "requires a key",
		"jwt,sign-method=HS256":                 "requires a key",
		"jwt,sign-method":                       "not name=value",
		"jwt,ttl=1m,ttl=2m":                     "specified twice",
		"jwt,ttl=0s":                            "must be positive",
		"jwt,ttl=soon":                          "soon",
		"jwt,speed=high":                        "unknown option",
		"jwt,priv-key=" + dir + "/nofile":       "no such file",
		"jwt,sign-method=RS256,priv-key=" + key: "priv-key",
		"jwt,sign-method=EdDSA,pub-key=" + public:                                 "pub-key",
		"jwt,sign-method=ES384,priv-key=" + key:                                   "cannot be used with",
		"jwt,sign-method=ES256,pub-key=" + p384PubFile:                            "requires a 256-bit key",
		"jwt,sign-method=ES256,priv-key=" + key + ",pub-key=" + mismatchedPubFile: "does not match priv-key",
	} {
		j, err := Parse(value)
		switch {
		case want == "" && (err != nil || (j == nil) != (value == "simple")):
			t.Errorf("%s: %v, %v", value, j, err)
		case want != "" && (!errors.Is(err, errOptions) || !strings.Contains(err.Error(), want)):
			t.Errorf("%s: %v, want %s", value, err, want)
		}
	}
}
