package config

import (
	"strings"
	"testing"
)

func TestConfig_autoTLS(t *testing.T) {
	const https, http = "https", "http"
	for name, c := range map[string]struct {
		scheme       string // of the URLs, where they are set
		client, peer TLSFiles
		warnings     []string // the prefix of each
	}{
		"both": {https, TLSFiles{AutoTLS: true}, TLSFiles{AutoTLS: true}, []string{
			"--auto-tls: the certificate is self-signed", "--peer-auto-tls: the certificates are self-signed"}},
		"beside certificates": {https, TLSFiles{AutoTLS: true, CertFile: "config_test.go", KeyFile: "config_test.go"}, TLSFiles{}, []string{
			"--auto-tls is ignored because --cert-file is set"}},
		"beside rules": {https, TLSFiles{AutoTLS: true, CRLFile: "none"}, TLSFiles{AutoTLS: true, TrustedCAFile: "none"}, []string{
			"--auto-tls", "--peer-auto-tls", "--client-crl-file: ignored with", "--peer-trusted-ca-file: ignored with"}},
		"with client certificates": {https, TLSFiles{AutoTLS: true, ClientCertAuth: true, TrustedCAFile: "config_test.go"}, TLSFiles{}, []string{"--auto-tls"}},
		"beside http": {http, TLSFiles{AutoTLS: true}, TLSFiles{AutoTLS: true}, []string{
			"--listen-peer-urls http://127.0.0.1:2 is plaintext", "--listen-client-urls http://127.0.0.1:1 is plaintext"}},
		"without URLs": {"", TLSFiles{AutoTLS: true}, TLSFiles{AutoTLS: true}, []string{
			"--listen-peer-urls http://localhost:2380 is plaintext", "--listen-client-urls http://localhost:2379 is plaintext"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := NewConfig()
			cfg.ClientTLS = c.client
			cfg.PeerTLS = c.peer
			if c.scheme != "" {
				cfg.ListenClientURLs = MustParseURLs(c.scheme + "://127.0.0.1:1")
				cfg.AdvertiseClientURLs = cfg.ListenClientURLs
			}
			if c.scheme != "" && c.peer.AutoTLS {
				cfg.ListenPeerURLs = MustParseURLs(c.scheme + "://127.0.0.1:2")
			}

			if err := cfg.Validate(); err != nil {
				t.Fatal(err)
			}

			got := cfg.Warnings()
			if len(got) != len(c.warnings) {
				t.Fatalf("%q", got)
			}
			for i, w := range c.warnings {
				if !strings.HasPrefix(got[i], w) {
					t.Errorf("%q, want %q", got[i], w)
				}
			}
		})
	}
}

func TestConfig_autoTLSBesideTheSecret(t *testing.T) {
	cfg := NewConfig()
	cfg.ClusterSecretFile = DefaultClusterSecretFile
	cfg.PeerTLS.AutoTLS = true
	err := cfg.Validate()
	if err == nil || !strings.Contains(err.Error(), DefaultClusterSecretFile+" (the default, used because the file exists) and --peer-auto-tls are mutually exclusive") {
		t.Fatal(err)
	}
}
