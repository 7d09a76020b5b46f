package testissuer

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
)

// Audience is the aud of tokens, unless their claims set another.
const Audience = "conclave"

// Issuer signs tokens, and serves its discovery document and its key.
type Issuer struct {
	URL     string       // the iss of its tokens
	CA      string       // verifies its server, in PEM
	Down    atomic.Bool  // while it is set, the server responds with status 503
	Fetches atomic.Int64 // counts the requests for the keys

	mu  sync.Mutex
	key *ecdsa.PrivateKey
	id  string
}

// New starts an issuer.
func New(t testing.TB) *Issuer {
	t.Helper()
	i := new(Issuer)
	i.Rotate()
	server := httptest.NewTLSServer(http.HandlerFunc(i.serve))
	t.Cleanup(server.Close)
	i.URL = server.URL
	i.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return i
}

func (i *Issuer) serve(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	var document any = map[string]string{"issuer": "https://" + r.Host, "jwks_uri": "https://" + r.Host + "/keys"}
	if r.URL.Path == "/keys" {
		i.Fetches.Add(1)
		document = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: i.key.Public(), KeyID: i.id, Use: "sig", Algorithm: "ES256"}}}
	}
	if i.Down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(document) // the client may have gone
}

// Rotate replaces the key.
func (i *Issuer) Rotate() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.key = key
	i.id = rand.Text()
}

// Token returns a token with these claims. It has iss, aud, jti and an exp in an hour, unless the claims set them. A
// nil value removes a claim.
func (i *Issuer) Token(claims map[string]any) string {
	all := jwt.MapClaims{"iss": i.URL, "aud": Audience, "jti": rand.Text(), "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	i.mu.Lock()
	defer i.mu.Unlock()
	token := jwt.NewWithClaims(jwt.SigningMethodES256, all)
	token.Header["kid"] = i.id
	text, err := token.SignedString(i.key)
	if err != nil {
		panic(err)
	}
	return text
}
