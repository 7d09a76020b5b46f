package filetls_test

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// The expiry of user-provided certificates is reported, also after their files were replaced.
func TestFileTLS_expiry(t *testing.T) {
	f := newFiles(t)
	server := func(lifetime time.Duration) time.Time {
		return f.issue("m1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"localhost"}, Lifetime: lifetime}).Leaf.NotAfter
	}
	want := server(24 * time.Hour)
	files := mustFileTLS(t, filetls.Options{Client: f.port("m1")})
	if peer, client := files.Expiry(); !peer.IsZero() || !client.Equal(want) {
		t.Errorf("peer %v, client %v; want none, %v", peer, client, want)
	}
	if peer, client := files.CAExpiry(); !peer.IsZero() || !client.Equal(f.ca.Certificate().NotAfter) {
		t.Errorf("CAs: peer %v, client %v; want none, %v", peer, client, f.ca.Certificate().NotAfter)
	}
	want = server(48 * time.Hour)
	touch(t, f.path("m1.pem"))
	if _, client := files.Expiry(); !client.Equal(want) {
		t.Errorf("after a renewal: %v, want %v", client, want)
	}
}
