package token

import (
	"crypto"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// DefaultJWTTTL is how long a JWT is valid without the option ttl.
const DefaultJWTTTL = 5 * time.Minute

var (
	// errVerifyOnly means that this member has only a public key, and cannot issue tokens.
	errVerifyOnly = errors.New("auth: token signing attempted with verify-only key")
	errNoKey      = errors.New("sign-method requires a key: set priv-key, or pub-key to only verify tokens")
	errKeyPair    = errors.New("pub-key does not match priv-key")
)

// JWT signs and verifies tokens with one signature method. They are compatible with etcd's, and have
// the claims username, revision and exp. See Issue for the claim incarnation.
type JWT struct {
	method    jwt.SigningMethod
	signKey   any // nil: verifies only
	verifyKey any
	ttl       time.Duration
	parser    *jwt.Parser
	cache     *tokenCache
	// audience is the claim aud of tokens. If it is "", aud is ignored.
	audience string
}

// newJWT returns a JWT for a method such as RS256. Keys are in PEM. The HS methods use the bytes of
// priv as their key. Without priv, the other methods only verify.
func newJWT(method string, priv, pub []byte, ttl time.Duration) (*JWT, error) {
	m := jwt.GetSigningMethod(method)
	if m == nil || m == jwt.SigningMethodNone {
		return nil, fmt.Errorf("sign-method=%s: supported methods are RS, PS, ES and HS with 256, 384 or 512, and EdDSA", method)
	}

	j := &JWT{method: m, ttl: ttl, cache: newTokenCache()}
	j.parser = jwt.NewParser(j.parserOptions()...)

	var err error
	switch m.(type) {
	case *jwt.SigningMethodHMAC:
		if len(priv) == 0 {
			return nil, errNoKey
		}
		j.signKey = priv
		j.verifyKey = priv
	case *jwt.SigningMethodECDSA:
		err = setKeys(j, priv, pub, jwt.ParseECPrivateKeyFromPEM, jwt.ParseECPublicKeyFromPEM)
	case *jwt.SigningMethodEd25519:
		err = setKeys(j, priv, pub, jwt.ParseEdPrivateKeyFromPEM, jwt.ParseEdPublicKeyFromPEM)
	default:
		err = setKeys(j, priv, pub, jwt.ParseRSAPrivateKeyFromPEM, jwt.ParseRSAPublicKeyFromPEM)
	}
	if err != nil {
		return nil, err
	}
	return j, j.selfTest()
}

// parserOptions returns the conditions for a valid token, besides its signature.
func (j *JWT) parserOptions() []jwt.ParserOption {
	return []jwt.ParserOption{jwt.WithValidMethods([]string{j.method.Alg()}), jwt.WithExpirationRequired(), jwt.WithStrictDecoding()}
}

// setAudience issues and accepts only tokens for an audience. That matters if others sign tokens for
// other services with the same key. It must be called before any use.
func (j *JWT) setAudience(audience string) {
	j.audience = audience
	j.parser = jwt.NewParser(append(j.parserOptions(), jwt.WithAudience(audience))...)
}

// setKeys sets the keys of j from a private key, a public one, or a pair.
func setKeys[Private, Public any](j *JWT, priv, pub []byte, parsePrivate func([]byte) (Private, error), parsePublic func([]byte) (Public, error)) error {
	if len(priv) == 0 && len(pub) == 0 {
		return errNoKey
	}

	if len(pub) > 0 {
		text, err := pemfile.First(pub, "PUBLIC KEY", "CERTIFICATE")
		if err != nil {
			return fmt.Errorf("pub-key: %w", err)
		}
		if j.verifyKey, err = parsePublic(text); err != nil {
			return fmt.Errorf("pub-key: %w", err)
		}
	}

	if len(priv) == 0 {
		return nil
	}
	text, err := pemfile.First(priv, "PRIVATE KEY") // openssl writes a curve's parameters before it
	if err != nil {
		return fmt.Errorf("priv-key: %w", err)
	}
	if j.signKey, err = parsePrivate(text); err != nil {
		return fmt.Errorf("priv-key: %w", err)
	}

	derived := j.signKey.(crypto.Signer).Public() // the parsers return no other keys
	if configured, ok := j.verifyKey.(interface{ Equal(crypto.PublicKey) bool }); ok && !configured.Equal(derived) {
		return errKeyPair
	}
	j.verifyKey = derived
	return nil
}

// selfTest signs and verifies once, so that a key that does not fit the method, such as one of another curve, is
// detected at the start.
func (j *JWT) selfTest() error {
	if j.signKey == nil {
		if _, ok := j.verifyKey.(*ecdsa.PublicKey); ok {
			return j.checkCurve()
		}
		return nil
	}
	token, err := j.Issue("", "x", 1)
	if err == nil {
		_, _, err = j.Verify(token)
	}
	if err != nil {
		return fmt.Errorf("the key cannot be used with %s: %w", j.method.Alg(), err)
	}
	return nil
}

// checkCurve compares the curve of a public key with the method's.
func (j *JWT) checkCurve() error {
	bits := j.verifyKey.(*ecdsa.PublicKey).Curve.Params().BitSize
	if want := j.method.(*jwt.SigningMethodECDSA).CurveBits; bits != want {
		return fmt.Errorf("%s requires a %d-bit key, but pub-key has %d bits", j.method.Alg(), want, bits)
	}
	return nil
}

// Issue returns a signed token for a user at an auth revision. Error: errVerifyOnly.
//
// Unless incarnation is empty, only that incarnation of a cluster accepts the token. A restore sets the auth
// revision back, so the revision alone cannot show that a token is from before a new password.
func (j *JWT) Issue(incarnation, user string, revision uint64) (string, error) {
	if j.signKey == nil {
		return "", errVerifyOnly
	}
	claims := jwt.MapClaims{"username": user, "revision": revision, "exp": time.Now().Add(j.ttl).Unix()}
	if incarnation != "" {
		claims["incarnation"] = incarnation
	}
	if j.audience != "" {
		claims["aud"] = j.audience
	}
	return jwt.NewWithClaims(j.method, claims).SignedString(j.signKey)
}

var errIncarnation = errors.New("the token was issued by another cluster")

// errClaims means that a token has a good signature, but lacks a claim.
var errClaims = errors.New("claims username and revision are missing")

type claims struct {
	jwt.RegisteredClaims
	User     *string `json:"username"`
	Revision *uint64 `json:"revision"`
	// Incarnation is empty in the tokens of etcd, of other signers, and of versions up to 0.3.0.
	Incarnation string `json:"incarnation"`
}

// Verify returns the user and the auth revision in a token, if its signature is good and it has not
// expired. Its errors never contain the token, so they may be logged.
func (j *JWT) Verify(token string) (user string, revision uint64, err error) {
	c, err := j.claims(token)
	if err != nil {
		return "", 0, err
	}
	return *c.User, *c.Revision, nil
}

func (j *JWT) claims(token string) (*claims, error) {
	var c claims
	if _, err := j.parser.ParseWithClaims(token, &c, func(*jwt.Token) (any, error) { return j.verifyKey, nil }); err != nil {
		return nil, err
	}
	if c.User == nil || c.Revision == nil {
		return nil, errClaims
	}
	return &c, nil
}
