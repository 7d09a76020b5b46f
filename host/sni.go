package host

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/outage"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// SNITLS returns settings with the certificate of --sni-cert-file, or nil if there is none.
func (h *Host) SNITLS() (*tls.Config, error) {
	if h.Config.SNICertFile == "" {
		return nil, nil
	}
	suites, _ := h.Config.CipherSuiteIDs() // Validate has checked them
	files, err := filetls.New(filetls.Options{
		CipherSuites: suites,
		Client:       filetls.Port{CertFile: h.Config.SNICertFile, KeyFile: h.Config.SNIKeyFile},
		Passphrases:  certificate.Passphrases(h.Config.KeyPassphraseFile), Now: h.Now, Log: h.Log,
	})
	if err != nil {
		return nil, fmt.Errorf("--sni-cert-file and --sni-key-file: %w", err)
	}
	return files.ClientServer(), nil
}

// WithSNI returns the settings of the client port. A client that requests a host name of sni's certificate
// gets that one. Other clients, and those that require a member's certificate, get the port's own.
func WithSNI(port, sni *tls.Config) *tls.Config {
	if port == nil || sni == nil {
		return port
	}
	combined := port.Clone()
	combined.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := port.GetConfigForClient(hello)
		if err != nil || hello.ServerName == "" || slices.Contains(hello.SupportedProtos, joinwire.MemberCertificate) {
			return c, err
		}
		if sniConfig, err := sni.GetConfigForClient(hello); err == nil && sniConfig.Certificates[0].Leaf.VerifyHostname(hello.ServerName) == nil {
			c = c.Clone()
			c.Certificates = sniConfig.Certificates
			c.CipherSuites = sniConfig.CipherSuites // the suites depend on the type of key
		}
		return c, nil
	}
	return combined
}

// SNICAs returns a function that reads --sni-ca-file, or nil if there is none. While the file is unusable, as during
// its replacement, the function returns the CAs that it last had.
func (h *Host) SNICAs() (func() []*x509.Certificate, error) {
	file := h.Config.SNICAFile
	if file == "" {
		return nil, nil
	}
	lastGood, err := readCAs(file)
	if err != nil {
		return nil, fmt.Errorf("--sni-ca-file %q: %w", file, err)
	}

	var mu sync.Mutex
	return func() []*x509.Certificate {
		mu.Lock()
		defer mu.Unlock()
		cas, err := outage.Within(context.Background(), time.Second, file, func() ([]*x509.Certificate, error) { return readCAs(file) })
		if err == nil {
			lastGood = cas
		}
		return lastGood
	}, nil
}

func readCAs(file string) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return certificate.ParseCertificates(text)
}
