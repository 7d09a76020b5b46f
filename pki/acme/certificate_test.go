package acme

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// A certificate is ordered once, kept for the next start, and renewed in time.
func TestCertificate_kept(t *testing.T) {
	var clock atomic.Pointer[time.Time]
	begin := time.Now().Truncate(time.Second)
	clock.Store(&begin)
	now := func() time.Time { return *clock.Load() }
	s := newServer(t, now)
	o := s.options(t)
	o.EABFile = filepath.Join(t.TempDir(), "eab")
	if err := os.WriteFile(o.EABFile, []byte("kid-1 c2VjcmV0\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	// run runs the renewal loop until it has slept n times, in fake time.
	run := func(c *Certificate, n int) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c.wait = func(ctx context.Context, d time.Duration) bool {
			if n--; n < 0 {
				cancel()
				return false
			}
			later := now().Add(d)
			clock.Store(&later)
			return true
		}
		c.Run(ctx)
	}

	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Certificate(); err == nil || !strings.Contains(err.Error(), "no certificate yet: --acme-directory "+o.Directory) {
		t.Fatal(err)
	}

	run(c, 1)
	first, err := c.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	if account := string(s.payloads["/account"]); !strings.Contains(account, `"mailto:ops@example.com"`) || !strings.Contains(account, "externalAccountBinding") {
		t.Errorf("the account is %s", account)
	}
	for _, name := range []string{accountFile, certificateFile} {
		info, err := os.Stat(filepath.Join(o.Dir, name))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}

	// The next start sends no request.
	s.requested = nil
	if c, err = New(o); err != nil {
		t.Fatal(err)
	}
	run(c, 0)
	if reloaded, err := c.Certificate(); err != nil || !reloaded.Leaf.Equal(first.Leaf) || len(s.requested) > 0 {
		t.Fatalf("%v, after the requests %q", err, s.requested)
	}

	run(c, 2)
	renewed, err := c.Certificate()
	if err != nil || renewed.Leaf.Equal(first.Leaf) {
		t.Fatal("not renewed", err)
	}
	if left := first.Leaf.NotAfter.Sub(renewed.Leaf.NotBefore); left < 10*time.Minute || left > 30*time.Minute {
		t.Errorf("a one-hour certificate was renewed %v before its expiry", left)
	}

	// A certificate from another server, or for other hosts, is replaced immediately.
	o.Hosts = []string{"m2.example.com"}
	if c, err = New(o); err != nil || !c.due().IsZero() {
		t.Error("the certificate was not replaced after the hosts changed", err)
	}
	o.Directory += "?other"
	if c, err = New(o); err != nil || c.current.Load() != nil {
		t.Error("the certificate from another ACME server is still served", err)
	}
}

// If the ACME server issues no usable certificate, the previous one stays in use.
func TestCertificate_refusals(t *testing.T) {
	t.Parallel()
	otherKey, err := certificate.NewKey()
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		path  string
		fault http.HandlerFunc
		edit  func(*x509.Certificate) any
		want  string
	}{
		"a page":               {"/directory", respondWith(200, "<html>Welcome"), nil, "invalid character"},
		"another API":          {"/directory", respondWith(200, "{}"), nil, "RFC"},
		"not found":            {"/directory", respondWith(404, "nothing here"), nil, "404"},
		"without end":          {"/directory", respondWith(200, `{"a": "`+strings.Repeat("a", 2<<20)+`"}`), nil, "unexpected EOF"},
		"no account":           {"/account", problem(403, "externalAccountRequired", "ask the operator"), nil, "register an ACME account: 403 urn:ietf:params:acme:error:externalAccountRequired: ask the operator; set --acme-eab-file"},
		"name refused":         {"/new-order", problem(400, "rejectedIdentifier", "not ours"), nil, "not ours"},
		"other challenges":     {"/authz", respondWith(200, `{"status": "pending", "identifier": {"value": "h"}, "challenges": [{"type": "dns-01"}]}`), nil, "--acme-challenge http-01: for h the server offers only dns-01"},
		"not proven":           {"/order", respondWith(200, `{"status": "invalid", "error": {"detail": "gone"}}`), nil, "invalid"},
		"no certificate":       {"/cert", respondWith(200, "sorry"), nil, "chain is empty"},
		"a broken one":         {"/cert", respondWith(200, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"), nil, "the issued certificate cannot be used"},
		"for another key":      {"", nil, func(*x509.Certificate) any { return otherKey.Public() }, "private key does not match public key"},
		"for another host":     {"", nil, func(cert *x509.Certificate) any { cert.DNSNames = nil; return nil }, "it is not valid for m1.example.com"},
		"expired":              {"", nil, func(cert *x509.Certificate) any { cert.NotAfter = cert.NotBefore; return nil }, "the clock of this host or of the server is off"},
		"the port is not free": {"", nil, nil, "address already in use; the ACME server validates challenges on port 80"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, time.Now)
			o := s.options(t)
			keeper, err := New(o)
			if err != nil {
				t.Fatal(err)
			}

			if err := keeper.renew(t.Context()); err != nil {
				t.Fatal(err)
			}
			before := keeper.current.Load()

			// The case without a fault or an edit occupies the challenge port.
			if c.path == "" && c.edit == nil {
				ln, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					t.Fatal(err)
				}
				defer ln.Close()
				keeper.o.Listen = ln.Addr().String()
			}

			s.faults[c.path] = c.fault
			s.edit = c.edit
			delete(s.payloads, "/challenge")

			err = keeper.renew(t.Context())
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("error %v, want %q", err, c.want)
			}
			if keeper.current.Load() != before {
				t.Error("the previous certificate is gone")
			}
			if keeper, err = New(o); err != nil || !keeper.current.Load().Leaf.Equal(before.Leaf) {
				t.Error("the stored certificate is gone", err)
			}
		})
	}
}

func TestNew_refusals(t *testing.T) {
	s := newServer(t, time.Now)
	for want, edit := range map[string]func(*Options){
		"--acme-ca-file":                  func(o *Options) { o.CAFile = filepath.Join(o.Dir, "none") },
		"expected two words":              func(o *Options) { o.EABFile = o.CAFile },
		"generate a new key":              func(o *Options) { writeAccount(t, o.Dir, "garbage") },
		"--acme-eab-file /nowhere: open ": func(o *Options) { o.EABFile = "/nowhere" },
	} {
		o := s.options(t)
		edit(&o)
		if _, err := New(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	for _, bad := range []string{"", "ca.example.com", "http://ca.example.com/", "https:///directory", "https://a b/"} {
		if CheckDirectory(bad) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func writeAccount(t *testing.T, dir, text string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, accountFile), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
