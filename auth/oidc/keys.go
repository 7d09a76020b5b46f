package oidc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-kv/conclave/internal/base/outage"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

const (
	// keyLifetime is how long fetched keys are trusted, and so how long a withdrawn key still works.
	keyLifetime = 5 * time.Minute
	// fetchInterval is the shortest pause between two fetches for a rule. Anybody can send a token with an unknown key.
	fetchInterval = 10 * time.Second
	// fetchTimeout bounds the discovery document and the key set together. While a name server is down, each of
	// the two lookups takes five seconds.
	fetchTimeout = 20 * time.Second
	maxDocument  = 1 << 20 // bytes
	maxKeys      = 100     // a token without a key ID is verified with each
)

// Credentials are a member's own, for one key URL. A rule can select that URL, but cannot change the token,
// its destination or the CAs that verify it.
type Credentials struct {
	URL               string // empty: the member has none
	TokenFile, CAFile string // read at each fetch, because Kubernetes replaces them
}

// keySet caches the keys of one rule. Rules share no keys, because many Kubernetes clusters have the same issuer name.
type keySet struct {
	rule *pb.LoginRule

	mu                     sync.Mutex
	keys                   []jose.JSONWebKey
	fetchedAt, attemptedAt time.Time     // the end of the last successful fetch, and of the last one
	err                    error         // of the last fetch
	running                chan struct{} // closed when the running fetch ends; nil if there is none
}

// keys returns the keys of a set. It fetches them if they have expired or if refresh is set, but not more often
// than fetchInterval. While an issuer is known to be down, only one request waits for it.
func (s *Service) keys(ctx context.Context, k *keySet, refresh bool) ([]jose.JSONWebKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	within := func(since time.Time, d time.Duration) bool { return s.o.Now().Sub(since).Abs() < d }
	switch running := k.running; {
	case within(k.fetchedAt, keyLifetime) && !refresh:
		return k.keys, nil
	case running != nil && k.err == nil: // share the result of the fetch in progress
		k.mu.Unlock()
		<-running
		k.mu.Lock()
	case running == nil && !within(k.attemptedAt, fetchInterval):
		k.running = make(chan struct{})
		k.mu.Unlock()
		keys, err := s.fetch(context.WithoutCancel(ctx), k.rule) // other requests share the result
		k.mu.Lock()

		close(k.running)
		k.running = nil
		k.attemptedAt = s.o.Now()
		k.err = err
		if err == nil {
			k.keys = keys
			k.fetchedAt = k.attemptedAt
		} else if errors.Is(err, errNoKeys) { // the issuer has withdrawn them all
			k.fetchedAt = time.Time{}
		}
	}

	if k.err != nil {
		return nil, fmt.Errorf("%w: %w", errFetchKeys, k.err)
	}
	return k.keys, nil
}

var (
	errFetchKeys = errors.New("cannot fetch the issuer's keys")
	errNoKeys    = errors.New("no usable signing key")
)

// readFile gives up with ctx, because all logins of a rule wait for its fetch.
func readFile(ctx context.Context, path string) ([]byte, error) {
	return outage.Call(ctx, path, func() ([]byte, error) { return os.ReadFile(path) })
}

// fetch returns the signing keys from a rule's key URL, or from the one in its issuer's discovery document.
func (s *Service) fetch(ctx context.Context, rule *pb.LoginRule) (keys []jose.JSONWebKey, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()

	src := source{url: rule.GetKeyUrl(), ca: []byte(rule.GetCa())}
	switch creds := s.o.Credentials; src.url {
	case "":
		src.url, err = discover(ctx, rule)
	case creds.URL:
		if src.ca, err = readFile(ctx, creds.CAFile); err == nil {
			src.token, err = readFile(ctx, creds.TokenFile)
		}
		if err == nil && len(src.ca) == 0 {
			err = fmt.Errorf("%s is empty", creds.CAFile)
		}
	}

	var set struct{ Keys []any }
	if err == nil {
		err = src.get(ctx, &set)
	}
	if err != nil {
		return nil, err
	}

	lastKeyErr := errors.New(`it has no "keys"`)
	for _, key := range set.Keys { // unusable keys are ignored (RFC 7517, section 5)
		fields, _ := key.(map[string]any)
		if k, err := signingKey(fields); err == nil {
			keys = append(keys, k)
		} else {
			lastKeyErr = fmt.Errorf("key %.100v: %w", fields["kid"], err)
		}
	}

	switch {
	case len(keys) == 0:
		return nil, fmt.Errorf("%s has %w: %w", src.url, errNoKeys, lastKeyErr)
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("%s has more than %d keys", src.url, maxKeys)
	}
	return keys, nil
}

// signingKey parses a public key for signatures. It tolerates two common mistakes of issuers: padded base64,
// and malformed certificates or thumbprints, which verification does not need.
func signingKey(fields map[string]any) (k jose.JSONWebKey, err error) {
	maps.DeleteFunc(fields, func(name string, _ any) bool { return strings.HasPrefix(name, "x5") })
	for _, name := range []string{"n", "e", "x", "y"} {
		if text, ok := fields[name].(string); ok {
			fields[name] = strings.TrimRight(text, "=")
		}
	}

	text, _ := json.Marshal(fields) // it was decoded from JSON
	if err := k.UnmarshalJSON(text); err != nil {
		return k, err
	}
	if !slices.Contains([]string{"", "sig", "jwt-svid"}, k.Use) { // the last is SPIFFE's
		return k, fmt.Errorf("its use is %.20q", k.Use)
	}
	return k, certificate.CheckPublicKey(k.Key)
}

// discover returns the key URL of a rule's issuer (OpenID Connect Discovery 1.0, section 4).
func discover(ctx context.Context, rule *pb.LoginRule) (string, error) {
	var document struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	src := source{url: strings.TrimSuffix(rule.GetIssuer(), "/") + "/.well-known/openid-configuration", ca: []byte(rule.GetCa())}
	if err := src.get(ctx, &document); err != nil {
		return "", err
	}
	if document.Issuer != rule.GetIssuer() {
		return "", fmt.Errorf("%s belongs to another issuer, %.200q", src.url, document.Issuer)
	}
	return document.Keys, pb.CheckIssuerURL("the issuer's jwks_uri", document.Keys)
}

// source is a JSON document on an https server.
type source struct {
	url       string
	ca, token []byte // empty: the CAs of this host, and no token
}

// get fetches and decodes the document. It follows no redirect.
func (s source) get(ctx context.Context, into any) error {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(s.ca) > 0 {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM(s.ca)
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return err
	}
	if len(s.token) > 0 {
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(s.token)))
	}

	transport := &http.Transport{TLSClientConfig: config, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSHandshakeTimeout: fetchTimeout}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s: %w", s.url, err)
	}
	defer resp.Body.Close()

	switch code := resp.StatusCode; {
	case (code == http.StatusUnauthorized || code == http.StatusForbidden) && len(s.token) == 0:
		return fmt.Errorf("%s: status %d; if it requires a token, set the same URL as the rule's key-url and the members' --login-key-url", s.url, code)
	case resp.Header.Get("Location") != "" && code != http.StatusOK:
		return fmt.Errorf("%s: status %d; redirects are not followed, so set the final URL of the keys as the rule's key-url", s.url, code)
	case code != http.StatusOK:
		return fmt.Errorf("%s: status %d", s.url, code)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxDocument)).Decode(into); err != nil {
		return fmt.Errorf("%s: not a JSON object of up to %d bytes: %w", s.url, maxDocument, err)
	}
	return nil
}
