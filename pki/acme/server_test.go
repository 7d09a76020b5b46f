package acme

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// server is a minimal ACME server that does not verify signatures. TestACME_stepCA uses a real one.
type server struct {
	*httptest.Server
	key  crypto.Signer
	cert *x509.Certificate
	now  func() time.Time

	mu        sync.Mutex
	requested []string                          // paths, in order
	faults    map[string]http.HandlerFunc       // by path; they replace the normal response
	edit      func(*x509.Certificate) (key any) // edits the certificate; a result other than nil replaces its public key
	last      []byte                            // the last certificate issued, in DER
	payloads  map[string]json.RawMessage        // payloads by path

	profiles map[string]string                 // in the directory
	policy   func(o newOrder) http.HandlerFunc // refuses an order, unless it returns nil
	issued   []time.Time
	valid    bool // the last order was finalized
}

// newOrder is the payload of /new-order.
type newOrder struct {
	Identifiers []struct{ Type, Value string }
	Profile     string
}

func (s *server) lastOrder() (o newOrder) {
	_ = json.Unmarshal(s.payloads["/new-order"], &o)
	return o
}

func newServer(t *testing.T, now func() time.Time) *server {
	t.Helper()
	key, err := certificate.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	s := &server{key: key, now: now, faults: map[string]http.HandlerFunc{}, payloads: map[string]json.RawMessage{}}
	s.cert = &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now(), NotAfter: now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true}
	s.Server = httptest.NewTLSServer(s)
	t.Cleanup(s.Close)
	return s
}

// options are those of a member that uses the server.
func (s *server) options(t *testing.T) Options {
	t.Helper()
	dir := t.TempDir()
	ca := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(ca, certificate.EncodeCertificates(s.Certificate()), 0o600); err != nil {
		t.Fatal(err)
	}
	return Options{
		Directory: s.URL + "/directory", CAFile: ca, Email: "ops@example.com", Hosts: []string{"m1.example.com", "127.0.0.1"},
		Challenge: HTTP01, Listen: "127.0.0.1:0", Dir: filepath.Join(dir, "acme"), Now: s.now, Log: zerolog.Nop(),
	}
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.requested = append(s.requested, r.URL.Path)
	var signed struct{ Payload string }
	if body, err := io.ReadAll(r.Body); err == nil && json.Unmarshal(body, &signed) == nil {
		s.payloads[r.URL.Path], _ = base64.RawURLEncoding.DecodeString(signed.Payload)
	}

	w.Header().Set("Replay-Nonce", "n")
	if fault := s.faults[r.URL.Path]; fault != nil {
		fault(w, r)
		return
	}

	urlOf := func(path string) string { return s.URL + path }
	order := map[string]any{"status": "pending", "authorizations": []string{urlOf("/authz")}, "finalize": urlOf("/finalize"), "certificate": urlOf("/cert")}
	switch r.URL.Path {
	case "/directory":
		writeJSON(w, 200, map[string]any{"newNonce": urlOf("/nonce"), "newAccount": urlOf("/account"), "newOrder": urlOf("/new-order"), "meta": map[string]any{"termsOfService": "x", "profiles": s.profiles}})
	case "/account":
		w.Header().Set("Location", urlOf("/account/1"))
		writeJSON(w, 201, map[string]any{"status": "valid"})
	case "/new-order":
		if s.policy != nil {
			if refuse := s.policy(s.lastOrder()); refuse != nil {
				refuse(w, r)
				return
			}
		}
		s.valid = false
		w.Header().Set("Location", urlOf("/order"))
		writeJSON(w, 201, order)
	case "/authz":
		status := "pending"
		if s.payloads["/challenge"] != nil {
			status = "valid"
		}
		writeJSON(w, 200, map[string]any{"status": status, "identifier": map[string]string{"type": "dns", "value": "m1.example.com"},
			"challenges": []any{map[string]string{"type": HTTP01, "url": urlOf("/challenge"), "token": "token"}}})
	case "/challenge":
		writeJSON(w, 200, map[string]any{"status": "processing"})
	case "/order":
		if order["status"] = "ready"; s.valid {
			order["status"] = "valid"
		}
		writeJSON(w, 200, order)
	case "/finalize":
		order["status"] = "valid"
		s.issue(w)
		writeJSON(w, 200, order)
	case "/cert":
		writeChain(w, s.last)
	}
}

func writeChain(w http.ResponseWriter, der []byte) {
	_, _ = w.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// issue certifies the request of /finalize.
func (s *server) issue(w http.ResponseWriter) {
	var request struct{ CSR string }
	_ = json.Unmarshal(s.payloads["/finalize"], &request)
	der, _ := base64.RawURLEncoding.DecodeString(request.CSR)
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}

	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), NotBefore: s.now(), NotAfter: s.now().Add(time.Hour),
		DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	s.valid = true
	s.issued = append(s.issued, s.now())

	key := csr.PublicKey
	if s.edit != nil {
		if replacement := s.edit(template); replacement != nil {
			key = replacement
		}
	}

	s.last, err = x509.CreateCertificate(rand.Reader, template, s.cert, key, s.key)
	if err != nil {
		panic(err)
	}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

// problem refuses as RFC 8555 says in section 6.7.
func problem(status int, kind, detail string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s", "detail": %q}`, kind, detail)
	}
}

// respondWith returns a handler that responds with a fixed status and body.
func respondWith(status int, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.Copy(w, strings.NewReader(text))
	}
}
