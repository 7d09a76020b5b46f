package host

import (
	"crypto/tls"
	"slices"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/filetls"
)

// KeepsPlaintext reports whether the member has an http client URL although its cluster has adopted the built-in CA.
// Such a URL stays open without --adopt-ca.
func (h *Host) KeepsPlaintext() bool {
	_, plain := config.FirstPlain(slices.Concat(h.Config.ListenClientURLs, h.Config.ListenClientHTTPURLs))
	return plain && pki.Adopted(h.Dir.Path)
}

// OldClientTLS returns the settings of the client port's certificate flags beside the built-in CA, nil if there are
// none. If only the client CA remains, their server certificate is empty.
func (h *Host) OldClientTLS() (*filetls.TLS, error) {
	hasCertificate := config.HasCertificate(h.Config.ClientTLS, false)
	if !hasCertificate && h.Config.ClientTLS.TrustedCAFile == "" {
		return nil, nil
	}
	options, err := h.fileOptions()
	if err != nil {
		return nil, err
	}
	options.Peer = filetls.Port{}
	options.Client.ClientCertAuth = false // a CA file implies it; without one, it would trust the system's CAs
	if !hasCertificate {
		options.Client.Source = noCertificate{}
	}
	return filetls.New(options)
}

type noCertificate struct{}

func (noCertificate) Certificate() (*tls.Certificate, error) { return new(tls.Certificate), nil }
