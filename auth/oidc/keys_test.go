package oidc

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func foreignCA(t *testing.T) string {
	return string(certificate.EncodeCertificates(pkitest.NewCA(t, certificate.AuthorityOptions{TrustDomain: "td"}).Certificate()))
}

func TestKeys_withdrawnKeyExpires(t *testing.T) {
	b := newFixture(t)
	b.wantUser(b.token(nil), "app")
	b.issuer.publish()
	b.advance(keyLifetime - time.Second)
	b.wantUser(b.token(nil), "app")
	b.issuer.wantRequests(t, "/keys")
	b.advance(time.Second)
	b.wantRefused(b.token(nil), "no usable signing key")
	b.issuer.wantRequests(t, "/keys")
}

func TestKeys_followRotation(t *testing.T) {
	b := newFixture(t)
	b.wantUser(b.token(nil), "app")
	for _, id := range []string{"second", "second"} { // some issuers reuse the ID
		old := b.token(nil)
		b.issuer.signer = newSigner(t, id)
		b.issuer.publish(b.issuer.public())
		b.advance(fetchInterval)
		b.wantUser(b.token(nil), "app")
		b.wantRefused(old, noKey)
	}
	b.issuer.wantRequests(t, "/keys", "/keys", "/keys")
}

func TestKeys_refetchesAreLimited(t *testing.T) {
	b := newFixture(t)
	unknown := newSigner(t, "")
	// The requests span 2.5 fetch intervals, which allows three fetches.
	for n := range 25 {
		unknown.id = strings.Repeat("k", n+1)
		b.wantRefused(unknown.sign(t, b.claims(nil)), noKey)
		b.advance(fetchInterval / 10)
	}
	b.issuer.wantRequests(t, "/keys", "/keys", "/keys")
}

func TestKeys_outage(t *testing.T) {
	b := newFixture(t)
	b.wantUser(b.token(nil), "app")

	b.issuer.fail(http.StatusServiceUnavailable)
	b.advance(fetchInterval)
	b.wantRefused(newSigner(t, "unknown").sign(t, b.claims(nil)), "status 503")
	b.wantUser(b.token(nil), "app") // the failed fetch has not emptied the cache

	b.advance(keyLifetime)
	for range 3 {
		if !b.wantRefused(b.token(nil), "cannot fetch the issuer's keys").GetElsewhere() {
			t.Error("the response does not tell the client to try another member")
		}
	}
	b.issuer.wantRequests(t, "/keys", "/keys", "/keys")

	b.issuer.publish(b.issuer.public())
	b.advance(fetchInterval)
	b.wantUser(b.token(nil), "app")
}

// stall delays the responses with the keys until release is called. arrived is closed at the first request.
func (i *issuer) stall() (arrived chan struct{}, release func()) {
	arrived = make(chan struct{})
	released := make(chan struct{})
	keys := i.routes["/keys"]
	first := sync.OnceFunc(func() { close(arrived) })
	i.handle("/keys", func(w http.ResponseWriter, r *http.Request) {
		first()
		<-released
		keys(w, r)
	})
	return arrived, sync.OnceFunc(func() { close(released) })
}

func TestKeys_concurrentRequestsShareFetch(t *testing.T) {
	b := newFixture(t)
	set := b.keySet(b.Ledger().LoginRule("app"))
	var entered atomic.Int64 // a request reads the clock once before it waits
	b.o.Now = func() time.Time { entered.Add(1); return start }

	var requests sync.WaitGroup
	request := func(ctx context.Context) {
		requests.Go(func() {
			if keys, err := b.keys(ctx, set, false); err != nil || len(keys) != 1 {
				t.Errorf("%d keys, %v", len(keys), err)
			}
		})
	}

	arrived, release := b.issuer.stall()
	defer release()
	firstCtx, cancelFirst := context.WithCancel(t.Context())
	request(firstCtx)
	<-arrived
	cancelFirst() // the others still need the result

	entered.Store(0)
	for range 8 {
		request(t.Context())
	}
	testkit.Until(t, "all requests wait", func() bool { return entered.Load() >= 8 })

	release()
	requests.Wait()
	b.issuer.wantRequests(t, "/keys")
}

// An issuer that does not respond must not occupy the slots of all logins.
func TestKeys_oneRequestWaitsDuringOutage(t *testing.T) {
	b := newFixture(t)
	set := b.keySet(b.Ledger().LoginRule("app"))
	b.issuer.fail(http.StatusBadGateway)
	b.wantRefused(b.token(nil), "status 502")

	b.advance(fetchInterval)
	b.issuer.publish(b.issuer.public())
	arrived, release := b.issuer.stall()
	var first sync.WaitGroup
	first.Go(func() { b.keys(t.Context(), set, false) })
	<-arrived
	b.wantRefused(b.token(nil), "status 502")

	release()
	first.Wait()
	b.wantUser(b.token(nil), "app")
}

// Two Kubernetes clusters have the same issuer name and key ID.
func TestKeys_perRule(t *testing.T) {
	b := newFixture(t)
	second := newIssuer(t)
	b.setRule("second", func(r *pb.LoginRule) { r.KeyUrl = second.url + "/keys" })
	b.setRule("db", func(r *pb.LoginRule) { r.Claims["sub"] = "db" })
	for range 2 {
		b.wantUser(second.sign(t, b.claims(nil)), "second")
		b.wantUser(b.token(nil), "app")
		b.advance(fetchInterval)
	}
	b.issuer.wantRequests(t, "/keys") // the other cluster's tokens cause no refetch
	b.wantRefused(second.sign(t, b.claims(object{"sub": "db"})), "rule db: "+noKey)

	b.issuer.fail(http.StatusServiceUnavailable)
	b.advance(keyLifetime)
	b.wantUser(second.sign(t, b.claims(nil)), "second")
}

func TestKeys_changedRuleForgetsThem(t *testing.T) {
	b := newFixture(t)
	next := newIssuer(t)
	b.wantUser(b.token(nil), "app")
	b.setRule("app", func(r *pb.LoginRule) { r.KeyUrl = next.url + "/keys" })
	b.wantRefused(b.token(nil), noKey)
	b.wantUser(next.sign(t, b.claims(nil)), "app")

	_, err := b.RemoveLoginRule(t.Context(), &pb.RemoveLoginRuleRequest{Name: "app"})
	testkit.Must(t, err)
	b.setRule("other", func(*pb.LoginRule) {})
	b.wantUser(b.token(nil), "other")
	if len(b.sets) != 1 {
		t.Errorf("%d caches for one rule", len(b.sets))
	}
}

func TestFetch_discovery(t *testing.T) {
	b := newFixture(t)
	for _, name := range []string{b.issuer.url, b.issuer.url + "/"} {
		b.setRule("app", func(r *pb.LoginRule) { r.Issuer, r.KeyUrl = name, "" })
		b.issuer.serve(discoveryPath, object{"issuer": name, "jwks_uri": b.issuer.url + "/keys"})
		b.wantUser(b.token(object{"iss": name}), "app")
		b.issuer.wantRequests(t, discoveryPath, "/keys")
	}
}

func TestFetch_refusals(t *testing.T) {
	bystander := newIssuer(t) // must get no request
	plain := httptest.NewServer(bystander)
	defer plain.Close()
	redirect := http.RedirectHandler(bystander.url+"/keys", http.StatusFound).ServeHTTP
	padding := strings.Repeat("x", maxDocument)

	for _, c := range []struct {
		reason string
		change func(*issuer)
	}{
		{"belongs to another issuer", func(i *issuer) {
			i.serve(discoveryPath, object{"issuer": bystander.url, "jwks_uri": bystander.url + "/keys"})
		}},
		{"must be an https URL", func(i *issuer) { i.serve(discoveryPath, object{"issuer": i.url, "jwks_uri": plain.URL + "/keys"}) }},
		{"jwks_uri is required", func(i *issuer) { i.serve(discoveryPath, object{"issuer": i.url}) }},
		{"configuration: status 302", func(i *issuer) { i.handle(discoveryPath, redirect) }},
		{"keys: status 302", func(i *issuer) { i.handle("/keys", redirect) }},
		{"configuration: not a JSON object of up to", func(i *issuer) { i.serve(discoveryPath, object{"issuer": i.url, "x": padding}) }},
		{"keys: not a JSON object of up to", func(i *issuer) { i.publish(i.public(), padding) }},
		{"more than 100 keys", func(i *issuer) { i.publish(slices.Repeat([]any{i.public()}, maxKeys+1)...) }},
		{"--login-key-url", func(i *issuer) { i.fail(http.StatusForbidden) }},
		{"unknown authority", func(i *issuer) { i.ca = foreignCA(t) }},
	} {
		i := newIssuer(t)
		c.change(i)
		keys, err := New(Options{}).fetch(t.Context(), &pb.LoginRule{Issuer: i.url, Ca: i.ca})
		if keys != nil || err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%d keys, error %v; want %q", len(keys), err, c.reason)
		}
	}

	bystander.wantRequests(t)
}

func TestFetch_memberCredentials(t *testing.T) {
	const secret = "service-account-token"
	i := newIssuer(t)
	otherIssuer := newIssuer(t)
	foreign := foreignCA(t)
	creds := Credentials{URL: i.url + "/keys", TokenFile: pkitest.WriteFile(t, "token", []byte(secret+"\n")), CAFile: pkitest.WriteFile(t, "ca", []byte(i.ca))}
	s := New(Options{Credentials: creds})
	fetch := func(keyURL, ca string) error {
		_, err := s.fetch(t.Context(), &pb.LoginRule{Issuer: i.url, KeyUrl: keyURL, Ca: ca})
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error contains the member's token: %v", err)
		}
		return err
	}

	testkit.Must(t, fetch(creds.URL, foreign))
	testkit.Must(t, os.WriteFile(creds.TokenFile, []byte(secret+"-2"), 0o600))
	testkit.Must(t, fetch(creds.URL, ""))
	i.wantRequests(t, "/keys Bearer "+secret, "/keys Bearer "+secret+"-2")

	// Only the exact URL gets the token, and not through discovery or a redirect.
	testkit.Must(t, errors.Join(fetch(creds.URL+"?x", i.ca), fetch("", i.ca), fetch(otherIssuer.url+"/keys", otherIssuer.ca)))
	pkitest.WantError(t, fetch(creds.URL+"/below", i.ca), nil, "status 404")
	i.wantRequests(t, "/keys?x", discoveryPath, "/keys", "/keys/below")
	otherIssuer.wantRequests(t, "/keys")

	i.handle("/keys", http.RedirectHandler(otherIssuer.url+"/keys", http.StatusTemporaryRedirect).ServeHTTP)
	pkitest.WantError(t, fetch(creds.URL, i.ca), nil, "status 307")
	i.wantRequests(t, "/keys Bearer "+secret+"-2")
	otherIssuer.wantRequests(t)

	// The rule's CA cannot replace the member's, and a bad file causes no request.
	for ca, reason := range map[string]string{foreign: "unknown authority", "not PEM": "unknown authority", "": "is empty"} {
		testkit.Must(t, os.WriteFile(creds.CAFile, []byte(ca), 0o600))
		pkitest.WantError(t, fetch(creds.URL, i.ca), nil, reason)
	}

	testkit.Must(t, errors.Join(os.WriteFile(creds.CAFile, []byte(i.ca), 0o600), os.WriteFile(creds.TokenFile, []byte(secret+"\nline"), 0o600)))
	pkitest.WantError(t, fetch(creds.URL, i.ca), nil, "Authorization")
	testkit.Must(t, os.Remove(creds.TokenFile))
	pkitest.WantError(t, fetch(creds.URL, i.ca), os.ErrNotExist)
	i.wantRequests(t)
}
