package config

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
)

// All names that etcd 3.7 accepts are accepted; weak suites are not offered.
func TestConfig_namesOfCipherSuites(t *testing.T) {
	cfg := NewConfig()
	cfg.CipherSuites = []string{"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"}
	want := []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256}
	for _, s := range tls.CipherSuites() {
		cfg.CipherSuites = append(cfg.CipherSuites, s.Name)
		want = append(want, s.ID)
	}
	for _, s := range tls.InsecureCipherSuites() {
		cfg.CipherSuites = append(cfg.CipherSuites, s.Name)
	}

	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	if ids, err := cfg.CipherSuiteIDs(); err != nil || !slices.Equal(ids, want) {
		t.Fatalf("%x, %v", ids, err)
	}
	if w := cfg.Warnings(); len(w) != 1 || !strings.Contains(w[0], "TLS_RSA_WITH_RC4_128_SHA") || strings.Contains(w[0], "CHACHA20") {
		t.Fatalf("%q", w)
	}
}
