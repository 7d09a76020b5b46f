package listener

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
)

// A certificate that expires soon is logged once a day. The metrics report the earliest expiry among
// the open connections.
func TestClientCerts_expiresSoon(t *testing.T) {
	var log bytes.Buffer
	l := newClientCerts(func([]*x509.Certificate) error { return nil }, nil, zerolog.New(&log))
	now := time.Now()
	open := func(cn string, remaining time.Duration) *conn {
		client, server := net.Pipe()
		t.Cleanup(func() { client.Close() })
		c := newConn(server)
		l.add(c, []*x509.Certificate{{Subject: pkix.Name{CommonName: cn}, NotBefore: now.Add(-60 * time.Hour), NotAfter: now.Add(remaining)}})
		return c
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(l)
	earliestExpiry := func() time.Time {
		families, err := registry.Gather()
		if err != nil || len(families) == 0 {
			return time.Time{}
		}
		return time.Unix(int64(families[0].GetMetric()[0].GetGauge().GetValue()), 0)
	}

	overdue := func() (names []string) {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				for _, label := range m.GetLabel() {
					names = append(names, label.GetValue())
				}
			}
		}
		return names
	}

	if expiry := earliestExpiry(); !expiry.IsZero() {
		t.Errorf("an expiry is reported without a connection: %v", expiry)
	}

	open("bob", 40*time.Hour)
	expiring := []*conn{open("alice", 20*time.Hour), open("alice", 20*time.Hour)}
	if got := log.String(); strings.Count(got, "expires soon") != 1 || !strings.Contains(got, `"cn":"alice"`) {
		t.Errorf("log: %s", got)
	}
	if expiry := earliestExpiry(); expiry.Unix() != now.Add(20*time.Hour).Unix() {
		t.Errorf("the earliest expiry is %v", expiry)
	}
	if got := overdue(); !slices.Equal(got, []string{"alice"}) { // a quarter of its lifetime is left
		t.Errorf("overdue: %v", got)
	}

	expiring = append(expiring, open("carol", 10*time.Hour), open("dora", 10*time.Hour))
	open("dora", 50*time.Hour)
	if got := overdue(); !slices.Equal(got, []string{"alice", "carol"}) { // dora has a new one
		t.Errorf("overdue: %v", got)
	}

	for n := range maxOverdue + 5 {
		expiring = append(expiring, open(fmt.Sprint("many", n), 5*time.Hour))
	}
	if got := overdue(); len(got) != maxOverdue || slices.Contains(got, "carol") {
		t.Errorf("%d series: %v", len(got), got)
	}

	for _, c := range expiring {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	if expiry := earliestExpiry(); expiry.Unix() != now.Add(40*time.Hour).Unix() {
		t.Errorf("after those connections were closed, the earliest expiry is %v", expiry)
	}
}

// Whenever a certificate is revoked, there is time for the response to the revocation, and the connection
// is closed within a second.
func TestClientCerts_closesRevokedAfterResponse(t *testing.T) {
	for _, at := range []time.Duration{time.Millisecond, 499 * time.Millisecond, 999 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			revocation := time.Now().Add(at)
			l := newClientCerts(func([]*x509.Certificate) error {
				if time.Now().Before(revocation) {
					return nil
				}
				return certificate.ErrRevoked
			}, nil, zerolog.Nop())
			go l.closeRevokedUntil(t.Context())

			client, server := net.Pipe()
			defer client.Close()
			l.add(newConn(server), []*x509.Certificate{{}})
			if err := client.SetReadDeadline(revocation.Add(time.Second)); err != nil {
				t.Fatal(err)
			}

			_, err := client.Read(make([]byte, 1))
			if open := time.Since(revocation); !errors.Is(err, io.EOF) || open < 500*time.Millisecond {
				t.Errorf("revoked at %v: read returned %v after %v, want EOF after 0.5s to 1s", at, err, open)
			}
		})
	}
}
