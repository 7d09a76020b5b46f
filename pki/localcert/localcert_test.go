package localcert

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"os"
	"testing"
	"time"
)

// mark marks a new certificate.
func mark(t *testing.T, dataDir string, serial int64, user string, lifetime time.Duration) *x509.Certificate {
	t.Helper()
	cert := &x509.Certificate{
		SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: user},
		NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime),
	}
	if err := os.MkdirAll(dir(dataDir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Mark(dataDir, cert); err != nil {
		t.Fatal(err)
	}
	return cert
}

func TestMarked_onlyTheTemporaryCertificate(t *testing.T) {
	dataDir := t.TempDir()
	cert := mark(t, dataDir, 0x0102, "root", Lifetime)
	if !Marked(dataDir, cert) || !HasSerial(dataDir, []byte{1, 2}) {
		t.Error("the certificate is not marked")
	}
	if HasSerial(dataDir, []byte{1}) || HasSerial(dataDir, nil) {
		t.Error("part of a serial number matches")
	}

	twin := *cert
	twin.Raw = []byte("other content")
	for name, other := range map[string]*x509.Certificate{
		"the same serial number": &twin,
		"another user":           mark(t, dataDir, 3, "alice", Lifetime),
		"a long lifetime":        mark(t, dataDir, 4, "root", 3*Lifetime),
	} {
		if Marked(dataDir, other) {
			t.Errorf("a certificate with %s is marked", name)
		}
	}

	Unmark(dataDir, cert)
	if Marked(dataDir, cert) {
		t.Error("the certificate is still marked")
	}
}

func TestMark_removesOnlyExpiredMarkers(t *testing.T) {
	dataDir := t.TempDir()
	killed := mark(t, dataDir, 1, "root", Lifetime)
	running := mark(t, dataDir, 2, "root", Lifetime)
	past := time.Now().Add(-Lifetime - time.Minute)
	if err := os.Chtimes(path(dataDir, killed), past, past); err != nil {
		t.Fatal(err)
	}
	mark(t, dataDir, 3, "root", Lifetime)
	if Marked(dataDir, killed) || !Marked(dataDir, running) {
		t.Errorf("marked: expired %t, current %t", Marked(dataDir, killed), Marked(dataDir, running))
	}
}
