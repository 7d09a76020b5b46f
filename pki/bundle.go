package pki

import (
	"bytes"
	"crypto/x509"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// bundle returns a ca.pem, with which clients verify members. external is the result of externalCAs.
func bundle(known []*roots, external []byte) []byte {
	text := certificate.EncodeCertificates(trustedByClients(known)...)
	if len(external) == 0 {
		return text
	}
	return slices.Concat(text, []byte(pemfile.OtherCAsHeading), external)
}

// externalCAs returns the CAs, in PEM, that clients need besides the built-in ones.
func (r *Renewer) externalCAs() []byte {
	if r.o.OtherServerCAs == nil {
		return r.oldServerCAs()
	}
	return append(r.oldServerCAs(), certificate.EncodeCertificates(r.o.OtherServerCAs()...)...)
}

// oldServerCAs returns the trust anchors, in PEM, of the certificates from before an adoption that members still
// present. Members never verify anybody with them.
func (r *Renewer) oldServerCAs() []byte {
	var anchors []*x509.Certificate
	for _, a := range r.oldAccess() {
		for _, der := range a.GetServerCas() {
			if cert, err := x509.ParseCertificate(der); err == nil && !slices.ContainsFunc(anchors, cert.Equal) {
				anchors = append(anchors, cert)
			}
		}
	}
	return certificate.EncodeCertificates(anchors...)
}

// storedBundle is bundle with the external CAs that a data directory has.
func storedBundle(dataDir string, known []*roots) ([]byte, error) {
	external, err := loadExternalCAs(dataDir)
	return bundle(known, external), err
}

func loadExternalCAs(dataDir string) ([]byte, error) {
	external, err := durable.ReadChecked(mirrorPath(dataDir, mirrorOldCAs))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return external, err
}

// refreshBundle updates the data directory after a change of the members, of their old flags, or of OtherServerCAs.
func (r *Renewer) refreshBundle() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.saveExternalCAs(r.ring.Load().known)
}

// saveExternalCAs writes externalCAs for offline commands, if they have changed. The caller holds mu.
func (r *Renewer) saveExternalCAs(known []*roots) error {
	dir := r.o.DataDir
	external := r.externalCAs()
	if saved, err := loadExternalCAs(dir); err == nil && bytes.Equal(saved, external) {
		return nil
	}
	if err := durable.MkdirAll(filepath.Join(dir, mirrorDir), 0o700); err != nil {
		return err
	}
	// This file comes first, so that both are written again after a crash.
	if err := durable.WriteChecked(mirrorPath(dir, mirrorClientCA), bundle(known, external), 0o600); err != nil {
		return err
	}
	if len(external) == 0 {
		return durable.RemoveChecked(mirrorPath(dir, mirrorOldCAs))
	}
	return durable.WriteChecked(mirrorPath(dir, mirrorOldCAs), external, 0o600)
}
