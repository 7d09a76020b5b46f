package token

import (
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// A token is valid only if the key has signed exactly its bytes, whatever header, claims and
// signature are combined. An HMAC signature that uses the public key as its secret is refused too.
func FuzzJWT_forged(tf *testing.F) {
	f := testfuzz.New(tf, 50)
	rsaPriv, rsaPub := rsaPair(f)
	ecPriv, ecPub := ecPair(f, elliptic.P256())
	edPriv, edPub := edPair(f)
	secret := []byte(rand.Text()) // each fuzzing process needs its own, or the seeds of another would be valid
	guessableKeys := [][]byte{nil, []byte("x"), rsaPub, ecPub, edPub}

	type signer struct {
		*JWT
		good string
	}
	var signers []signer
	for method, key := range map[string][]byte{"HS256": secret, "RS256": rsaPriv, "PS256": rsaPriv, "ES256": ecPriv, "EdDSA": edPriv} {
		j, err := newJWT(method, key, nil, 24*time.Hour)
		if err != nil {
			f.Fatal(err)
		}
		good := issue(f, j, "alice")
		signers = append(signers, signer{j, good})

		parts := strings.Split(good, ".")
		var raw [3][]byte
		for i, p := range parts {
			if raw[i], err = base64.RawURLEncoding.DecodeString(p); err != nil {
				f.Fatal(err)
			}
		}
		f.Add(string(raw[0]), string(raw[1]), raw[2], byte(0))
		f.Add(string(raw[0]), `{"username":"root","revision":1,"exp":99999999999}`, raw[2], byte(1))
	}

	for i, header := range []string{
		`{"alg":"none"}`, `{"alg":"HS256","typ":"JWT"}`, `{"alg":"RS256","jwk":{}}`, `{"alg":"hs256"}`, `{"alg":["RS256"]}`, `{"alg":"RS256","alg":"none"}`, `{`, ``,
	} {
		f.Add(header, `{"username":"root","revision":18446744073709551615,"exp":99999999999}`, []byte{}, byte(i))
	}

	f.Fuzz(func(t *testing.T, header, claims string, signature []byte, keyIndex byte) {
		encode := base64.RawURLEncoding.EncodeToString
		signed := encode([]byte(header)) + "." + encode([]byte(claims))
		forged := []string{signed + "." + encode(signature), signed + ".", signed, header, header + "." + claims}
		mac, err := jwt.SigningMethodHS256.Sign(signed, guessableKeys[int(keyIndex)%len(guessableKeys)])
		if err != nil {
			t.Fatal(err)
		}
		forged = append(forged, signed+"."+encode(mac))

		for _, s := range signers {
			for _, text := range forged {
				if id, err := s.Identify("", text); err == nil && text != s.good {
					t.Errorf("%s accepts %q as %s's token", s.method.Alg(), text, id.User)
				}
			}
			if id, err := s.Identify("", s.good); err != nil || id.User != "alice" {
				t.Errorf("%s: the valid token: %v, %v", s.method.Alg(), id, err)
			}
		}
	})
}
