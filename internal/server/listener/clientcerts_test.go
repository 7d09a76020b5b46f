package listener

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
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
