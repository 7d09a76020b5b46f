package acme

import (
	"context"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// host runs a member's processes against a server, in fake time.
type host struct {
	*server
	t       *testing.T
	o       Options
	elapsed atomic.Int64
	ahead   time.Duration // how far the host's clock is ahead of the server's
}

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{t: t}
	begin := time.Now().Truncate(time.Second)
	h.server = newServer(t, func() time.Time { return begin.Add(time.Duration(h.elapsed.Load())) })
	h.o = h.options(t)
	h.o.Now = func() time.Time { return h.now().Add(h.ahead) }
	return h
}

// run starts a process, and stops it after d.
func (h *host) run(d time.Duration) *Certificate {
	h.t.Helper()
	c, err := New(h.o)
	if err != nil {
		h.t.Fatal(err)
	}
	c.wait = func(_ context.Context, pause time.Duration) bool {
		h.elapsed.Add(int64(min(pause, d)))
		d -= pause
		return d > 0
	}
	c.Run(h.t.Context())
	return c
}

func (h *host) requests(path string) (n int) {
	for _, p := range h.requested {
		if p == path {
			n++
		}
	}
	return n
}

func TestRetryAfter_holdsAcrossRestarts(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/directory", "/nonce", "/account", "/new-order", "/authz", "/challenge", "/order", "/finalize", "/cert"} {
		for _, status := range []int{http.StatusTooManyRequests, http.StatusServiceUnavailable} {
			t.Run(path[1:]+"/"+http.StatusText(status), func(t *testing.T) {
				t.Parallel()
				h := newHost(t)
				if path == "/nonce" { // it is requested only if the directory comes without one
					h.faults["/directory"] = func(w http.ResponseWriter, _ *http.Request) {
						w.Header().Del("Replay-Nonce")
						writeJSON(w, 200, map[string]any{"newNonce": h.URL + path, "newAccount": h.URL + "/account", "newOrder": h.URL + "/new-order"})
					}
				}

				h.faults[path] = func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set("Retry-After", "122400") // 34 hours
					problem(status, "rateLimited", "later")(w, r)
				}

				// Two processes run until one second before Retry-After ends. Even changed options must not cause a request.
				h.run(17 * time.Hour)
				h.o.Email = "other@example.com"
				h.run(17*time.Hour - time.Second)
				if h.requests(path) != 1 || h.requested[len(h.requested)-1] != path {
					t.Fatalf("requests: %q", h.requested)
				}

				clear(h.faults)
				h.edit = func(cert *x509.Certificate) any { cert.NotAfter = cert.NotBefore.AddDate(0, 3, 0); return nil }
				if _, err := h.run(4 * time.Hour).Certificate(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func TestRetryAfter_forms(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	date := func(d time.Duration) string { return now.Add(d).Format(http.TimeFormat) }
	for _, c := range []struct {
		value, date string
		want        time.Duration
	}{
		{"", "", 0}, {"soon", "", 0}, {"-5", "", 0}, {"90", "", 90 * time.Second}, {strings.Repeat("9", 30), "", maxRetryAfter},
		{date(time.Hour), "", time.Hour}, {date(-time.Hour), "", 0}, {date(-time.Hour), date(-3 * time.Hour), 2 * time.Hour},
	} {
		if got := retryAfter(http.Header{"Retry-After": {c.value}, "Date": {c.date}}, now); got != c.want {
			t.Errorf("%q at %q: %v, want %v", c.value, c.date, got, c.want)
		}
	}
}

// Certificates that cannot be used leave some of Let's Encrypt's allowance: five at once, and one
// more every 34 hours.
func TestJournal_unusableCertificates(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*host){
		"lacks a host":   func(h *host) { h.edit = func(cert *x509.Certificate) any { cert.DNSNames = nil; return nil } },
		"clock is ahead": func(h *host) { h.ahead = 2 * time.Hour },
		"not a chain":    func(h *host) { h.faults["/cert"] = respondWith(200, "sorry") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			fault(h)

			// A crash loop, and then three long runs.
			for range 10 {
				h.run(5 * time.Second)
			}
			for range 3 {
				h.run(18 * time.Hour)
			}

			if len(h.issued) != 4 {
				t.Fatalf("%d certificates in 54 hours, want 4", len(h.issued))
			}
			if gap := h.issued[3].Sub(h.issued[2]); gap < 34*time.Hour {
				t.Errorf("the fourth certificate came after %v", gap)
			}
		})
	}
}

// A process is killed at a request: the next one finds the files as they were at that moment.
func TestJournal_crashLoop(t *testing.T) {
	for _, path := range []string{"/challenge", "/finalize", "/cert"} {
		t.Run(path[1:], func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			file := filepath.Join(h.o.Dir, journalFile)
			var saved []byte
			h.faults[path] = func(w http.ResponseWriter, r *http.Request) {
				saved, _ = os.ReadFile(file)
				if delete(h.payloads, "/challenge"); path == "/finalize" {
					h.issue(w)
				}
				problem(403, "unauthorized", "nobody reads this")(w, r)
			}

			// Restoring the saved journal simulates the kill. It is repeated at /challenge, and happens once at the other requests.
			for range 20 {
				h.run(5 * time.Second)
				if err := os.WriteFile(file, saved, 0o600); err != nil {
					t.Fatal(err)
				}
				if path != "/challenge" {
					clear(h.faults)
					break
				}
			}
			if n := h.requests("/new-order"); n > 2 {
				t.Errorf("%d orders in 100 seconds", n)
			}

			clear(h.faults)
			if _, err := h.run(3 * time.Minute).Certificate(); err != nil || len(h.issued) != 1 {
				t.Errorf("%d certificates were issued: %v", len(h.issued), err)
			}
		})
	}
}

// A certificate that could not be stored, or was rejected by a wrong clock, is downloaded again.
func TestJournal_downloadsAgain(t *testing.T) {
	h := newHost(t)
	h.ahead = 1000 * time.Hour
	h.run(time.Second)

	h.ahead = 0
	h.faults["/cert"] = func(w http.ResponseWriter, _ *http.Request) {
		_ = os.MkdirAll(filepath.Join(h.o.Dir, certificateFile, "in-the-way"), 0o700)
		writeChain(w, h.last)
	}
	if _, err := h.run(2 * time.Minute).Certificate(); err != nil {
		t.Fatal(err)
	}

	clear(h.faults)
	if err := os.RemoveAll(filepath.Join(h.o.Dir, certificateFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := h.run(time.Second).Certificate(); err != nil || len(h.issued) != 1 {
		t.Errorf("%d certificates were issued: %v", len(h.issued), err)
	}
}

// A restart does not wait after an unreachable server, or after a refusal if the options changed.
func TestJournal_restartsThatOrderAtOnce(t *testing.T) {
	h := newHost(t)
	h.faults["/directory"] = respondWith(200, "<html>")
	if h.run(10 * time.Second); h.requests("/directory") != 4 {
		t.Errorf("requests in 10 seconds: %q", h.requested)
	}

	clear(h.faults)
	h.faults["/account"] = problem(400, "invalidContact", "no")
	h.run(time.Second)
	if h.run(50 * time.Second); h.requests("/account") != 1 {
		t.Errorf("requests: %q", h.requested)
	}

	clear(h.faults)
	h.o.Email = "other@example.com"
	if _, err := h.run(time.Second).Certificate(); err != nil {
		t.Error(err)
	}
}

func TestBackoff_bounds(t *testing.T) {
	for n, want := range map[int]time.Duration{0: time.Minute, 2: 4 * time.Minute, dailyAfter - 1: time.Hour, dailyAfter: 24 * time.Hour} {
		if got := backoff(rejectedBackoff, n); got < want || got > want*11/10 {
			t.Errorf("after %d failures: %v, want %v", n, got, want)
		}
	}
}

// letsEncrypt certifies public addresses under one profile, and no private ones.
func letsEncrypt(o newOrder) http.HandlerFunc {
	for _, id := range o.Identifiers {
		switch {
		case id.Type == "ip" && o.Profile != "shortlived":
			return problem(400, "rejectedIdentifier", "the profile has no addresses")
		case id.Value == "10.0.0.1" || id.Value == "127.0.0.1":
			return problem(400, "rejectedIdentifier", "reserved address")
		case id.Value == "2001:db8:0::1":
			return problem(400, "malformed", "not the form of RFC 5952")
		}
	}
	return nil
}

func TestOrder_addresses(t *testing.T) {
	namesOnly := func(o newOrder) http.HandlerFunc {
		if slices.ContainsFunc(o.Identifiers, func(id struct{ Type, Value string }) bool { return id.Type == "ip" }) {
			return problem(400, "unsupportedIdentifier", "names only")
		}
		return nil
	}

	for name, c := range map[string]struct {
		policy               func(newOrder) http.HandlerFunc
		hosts, want, profile string
	}{
		"names":             {letsEncrypt, "m1.example.com", "m1.example.com", ""},
		"public":            {letsEncrypt, "m1.example.com 192.0.2.1", "m1.example.com 192.0.2.1", "shortlived"},
		"public alone":      {letsEncrypt, "2001:db8:0::1 2001:db8::1", "2001:db8::1", "shortlived"},
		"private":           {letsEncrypt, "m1.example.com 10.0.0.1", "m1.example.com", ""},
		"both":              {letsEncrypt, "m1.example.com 127.0.0.1 192.0.2.1", "m1.example.com 192.0.2.1", "shortlived"},
		"private alone":     {letsEncrypt, "10.0.0.1", "", ""},
		"without RFC 8738":  {namesOnly, "m1.example.com 192.0.2.1", "m1.example.com", ""},
		"private CA":        {nil, "m1.example.com 10.0.0.1", "m1.example.com 10.0.0.1", ""},
		"failed validation": {nil, "m1.example.com 192.0.2.9", "m1.example.com", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			h.policy = c.policy
			h.profiles = map[string]string{"classic": "", "shortlived": ""}
			h.o.Hosts = strings.Fields(c.hosts)
			if name == "failed validation" {
				h.faults["/authz"] = func(w http.ResponseWriter, _ *http.Request) {
					status := map[bool]string{true: "valid", false: "invalid"}[len(h.lastOrder().Identifiers) == 1]
					writeJSON(w, 200, map[string]any{"status": status, "identifier": map[string]string{"type": "ip", "value": "192.0.2.9"},
						"challenges": []any{map[string]string{"type": HTTP01, "url": h.URL + "/challenge", "token": "token"}}})
				}
			}

			cert, err := h.run(time.Second).Certificate()
			if err != nil {
				if c.want != "" {
					t.Error(err)
				}
				return
			}

			got := slices.Clone(cert.Leaf.DNSNames)
			for _, ip := range cert.Leaf.IPAddresses {
				got = append(got, ip.String())
			}
			if strings.Join(got, " ") != c.want || h.lastOrder().Profile != c.profile {
				t.Errorf("a certificate for %q of profile %q", got, h.lastOrder().Profile)
			}

			h.requested = nil
			if h.run(10 * time.Minute); len(h.requested) > 0 {
				t.Errorf("a restart requested %q", h.requested)
			}
		})
	}
}

// A renewal keeps an address that clients may use, until the certificate is about to expire.
func TestOrder_renewalKeepsAddresses(t *testing.T) {
	h := newHost(t)
	h.run(time.Second)
	h.policy = letsEncrypt
	if h.run(53 * time.Minute); len(h.issued) != 1 || h.requests("/new-order") < 2 {
		t.Fatalf("%d certificates after %q", len(h.issued), h.requested)
	}
	cert, err := h.run(25 * time.Minute).Certificate()
	if err != nil || len(cert.Leaf.IPAddresses) != 0 {
		t.Errorf("the certificate was not replaced: %v", err)
	}
}
