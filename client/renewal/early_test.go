package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/internal/base/override"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

const day = 24 * time.Hour

func TestDueEarly(t *testing.T) {
	issued := time.Now()
	for name, c := range map[string]struct {
		age, caLifetime, rootLifetime time.Duration
		want                          bool
	}{
		"before a tenth":           {9*day - time.Minute, 900 * day, 900 * day, false},
		"after a tenth":            {9*day + time.Minute, 900 * day, 900 * day, true},
		"shortly before it is due": {55 * day, 900 * day, 900 * day, true},
		"due":                      {61 * day, 900 * day, 900 * day, false},
		"expired":                  {91 * day, 900 * day, 900 * day, false},
		"the CAs last long enough": {20 * day, 111 * day, 111 * day, true},
		"the CA would shorten it":  {20 * day, 109 * day, 900 * day, false},
		"its root would":           {20 * day, 900 * day, 109 * day, false},
	} {
		t.Run(name, func(t *testing.T) {
			validFor := func(name string, lifetime time.Duration) func(*x509.Certificate) {
				return func(ca *x509.Certificate) {
					ca.Subject.CommonName = name
					ca.NotBefore = issued.Add(-day)
					ca.NotAfter = issued.Add(lifetime)
				}
			}
			root := pkitest.Company{Key: pkitest.NewKey(t)}
			root.Cert = root.Sign(t, root.Key.Public(), validFor("root", c.rootLifetime))
			key := pkitest.NewKey(t)
			ca, err := certificate.JoinAuthority(root.Sign(t, key.Public(), validFor("CA", c.caLifetime)), key, "td", root.Cert)
			testkit.Must(t, err)

			leaf := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "alice", Lifetime: 90 * day, Now: issued}).Leaf
			h := &Holding{
				Leaf:     leaf,
				CertFile: &File{Content: certificate.EncodeCertificates(leaf, ca.Certificate())},
				Beside:   &File{Content: certificate.EncodeCertificates(root.Cert)},
			}
			if got := DueEarly(h, issued.Add(c.age)); got != c.want {
				t.Errorf("DueEarly = %t, want %t", got, c.want)
			}
		})
	}
}

// newAgedContext returns a context whose certificate is 20 days old, and whose cluster is unreachable.
func newAgedContext(t *testing.T, dialed *atomic.Bool) *Context {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	dir, err := contexts.Default().FilesDir("prod")
	testkit.Must(t, err)
	testkit.Must(t, os.MkdirAll(dir, 0o700))

	issued := time.Now().Add(-20 * day)
	ca := pkitest.NewCA(t, certificate.AuthorityOptions{CN: "CA", TrustDomain: "td", Lifetime: 900 * day, Now: issued})
	cert := pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileClient, CN: "alice", Lifetime: 90 * day, Now: issued})
	keyDER, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	testkit.Must(t, err)
	key, err := certificate.ParseKeyDER(keyDER)
	testkit.Must(t, err)
	keyPEM, err := certificate.EncodeKey(key)
	testkit.Must(t, err)
	testkit.Must(t, certificate.OutputPaths(dir, "alice").Write(certificate.EncodeCertificates(cert.Leaf), keyPEM, pemOf(ca), true))

	saved := contexts.Context{
		Name: "prod", Cert: filepath.Join(dir, "alice.pem"), Key: filepath.Join(dir, "alice-key.pem"), CACert: filepath.Join(dir, "ca.pem"),
	}
	dial := func(context.Context, string, string) (net.Conn, error) {
		dialed.Store(true)
		return nil, errors.New("unreachable")
	}
	return &Context{Saved: saved, Options: client.Options{Endpoints: []string{"https://127.0.0.1:1"}, Dialer: dial}}
}

// An attempt that fails delays a command, so there must be few of them.
func TestRenewEarly_connectsOnceADayAndOnlyAfterAConnection(t *testing.T) {
	override.RenewTimeout = 500 * time.Millisecond
	t.Cleanup(func() { override.RenewTimeout = 0 })
	var dialed atomic.Bool
	c := newAgedContext(t, &dialed)

	wantAttempt := func(when string, want bool) {
		t.Helper()
		dialed.Store(false)
		c.RenewEarly(t.Context())
		if got := dialed.Load(); got != want {
			t.Fatalf("%s, it has connected: %t, want %t", when, got, want)
		}
	}
	setLastAttempt := func(ago time.Duration) {
		testkit.Must(t, os.Chtimes(c.attemptPath(), time.Time{}, time.Now().Add(-ago)))
	}

	wantAttempt("after an offline command", false)
	c.ObserveClientCAs(nil)

	unlock, err := Lock(t.Context(), c.Saved.Cert, 0)
	testkit.Must(t, err)
	wantAttempt("during another renewal", false)
	unlock()

	wantAttempt("at first", true)
	setLastAttempt(23 * time.Hour)
	wantAttempt("on the same day", false)
	setLastAttempt(25 * time.Hour)
	wantAttempt("on the next day", true)
	setLastAttempt(-30 * day)
	wantAttempt("after the clock was set back", true)
}
