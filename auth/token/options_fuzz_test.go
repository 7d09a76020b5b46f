package token

import (
	"crypto/elliptic"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// checkSigner requires that a JWT accepts the tokens that it issues.
func checkSigner(t *testing.T, j *JWT) {
	text, err := j.Issue("", "alice", 7)
	if errors.Is(err, errVerifyOnly) {
		return
	}
	if user, revision, errVerify := j.Verify(text); err != nil || errVerify != nil || user != "alice" || revision != 7 {
		t.Errorf("its own token verifies as %q at revision %d: %v, %v", user, revision, err, errVerify)
	}
}

// An accepted value of --auth-token yields a working signer.
func FuzzParse_options(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	dir := f.TempDir()
	priv, pub := edPair(f)
	if err := errors.Join(os.WriteFile(dir+"/key", priv, 0o600), os.WriteFile(dir+"/pub", pub, 0o600)); err != nil {
		f.Fatal(err)
	}

	for _, seed := range []string{
		"simple",
		"jwt,sign-method=HS256,priv-key=key,ttl=1d,audience=a",
		"jwt,sign-method=HS256,priv-key=key,ttl=1d,audience=\xa3",
		"jwt,sign-method=EdDSA,priv-key=key,pub-key=pub",
	} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, value string) {
		// Key files are only read from dir.
		j, err := Parse(strings.ReplaceAll(strings.ReplaceAll(value, "/", ""), "-key=", "-key="+dir+"/"))
		// Every error must be errOptions, and only "simple" may succeed without a signer.
		switch {
		case err != nil && !errors.Is(err, errOptions), err == nil && j == nil && strings.TrimSuffix(strings.ReplaceAll(value, "/", ""), ",") != "simple":
			t.Errorf("got %v, %v", j, err)
		case j != nil && j.ttl > time.Minute: // a shorter one may expire during the test
			checkSigner(t, j)
		}
	})
}

// An accepted key file yields a working signer, which rejects the tokens of others.
func FuzzNewJWT_keyFile(tf *testing.F) {
	f := testfuzz.New(tf, 200)
	ecPriv, ecPub := ecPair(f, elliptic.P256())
	edPriv, edPub := edPair(f)
	for _, file := range [][]byte{ecPriv, ecPub, edPriv, edPub} {
		block, _ := pem.Decode(file)
		f.Add(block.Type, block.Bytes)
	}

	f.Fuzz(func(t *testing.T, kind string, der []byte) {
		file := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
		for _, method := range []string{"ES256", "EdDSA", "RS256"} {
			for _, keys := range [][2][]byte{{file, nil}, {nil, file}} {
				if j, err := newJWT(method, keys[0], keys[1], time.Hour); err == nil {
					checkSigner(t, j)
					signed := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"`+method+`"}`)) + "." + base64.RawURLEncoding.EncodeToString([]byte(fuzzClaims))
					// 86 base64 characters are 64 bytes, the size of an ES256 or EdDSA signature.
					if _, _, err := j.Verify(signed + "." + strings.Repeat("Q", 86)); err == nil {
						t.Errorf("%s accepts a wrong signature", method)
					}
				}
			}
		}
	})
}

const fuzzClaims = `{"username":"alice","revision":7,"exp":99999999999,"aud":["a"]}`

// A token with a valid signature is accepted only if it has a user, a revision, and an expiry in the future.
func FuzzJWT_signedClaims(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	key := []byte("a secret of some length")
	j, err := newJWT("HS256", key, nil, time.Hour)
	if err != nil {
		f.Fatal(err)
	}

	f.Add(fuzzClaims)
	f.Add(`{"username":"root","revision":1,"exp":999999999,"nbf":1}`)
	f.Fuzz(func(t *testing.T, claims string) {
		encode := base64.RawURLEncoding.EncodeToString
		signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(claims))
		mac, err := jwt.SigningMethodHS256.Sign(signed, key)
		if err != nil {
			t.Fatal(err)
		}

		id, err := j.Identify("", signed+"."+encode(mac))
		if err != nil {
			if claims == fuzzClaims {
				t.Error(err)
			}
			return
		}

		var want struct {
			Username string
			Revision *uint64
			Exp      json.Number
		}
		err = json.Unmarshal([]byte(claims), &want)
		if exp, _ := want.Exp.Float64(); err != nil || id.User != want.Username || want.Revision == nil || exp < float64(time.Now().Unix()-60) {
			t.Errorf("accepted as %+v; %v", id, err)
		}
	})
}
