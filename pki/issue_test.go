package pki

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// A member creates a read-only Renewer each time it queries a peer that refuses or ignores it.
func TestRenewer_readOnlyLogsNoIssue(t *testing.T) {
	w := newTestEnv(t)
	members, dirs := w.formCluster(1)
	var log bytes.Buffer
	o := w.options(1, dirs[0])
	o.ServerHosts = []string{"other.example.com"}
	o.ReadOnly = true
	o.Log = zerolog.New(&log).Level(zerolog.InfoLevel)

	shown := func() *x509.Certificate {
		r, err := NewRenewer(o)
		must(t, err)
		return r.ring.Load().peer.leaf()
	}

	stored := members[0].ring.Load().peer.leaf()
	if !shown().Equal(stored) {
		t.Error("it does not show the stored certificate")
	}

	o.Now = func() time.Time { return stored.NotAfter.Add(time.Hour) }
	if shown().Equal(stored) || log.Len() > 0 {
		t.Errorf("it shows an expired certificate, or logs: %s", &log)
	}

	o.ReadOnly = false
	if shown(); !strings.Contains(log.String(), `"reason":"due"`) {
		t.Errorf("a renewal logs: %s", &log)
	}
}
