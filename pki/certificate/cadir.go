package certificate

import (
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// The files of a CA directory (`conclave cert ca init`).
const (
	caCertFile = "ca.pem"
	caKeyFile  = "ca-key.pem"
	// caChainFile has the issuers of an intermediate CA, the root last.
	caChainFile = "ca-chain.pem"
	// caRequestFile is the certificate request for the root.
	caRequestFile = "ca.csr"
)

// CADir is a directory with the operator's own CA. Its certificates belong to no trust domain.
// Members get them by etcd's flags, such as --cert-file.
type CADir struct {
	Path string
	// Passphrases decrypt the CA's key, and encrypt a new one.
	Passphrases Passphrases
}

// Init creates a self-signed CA: ca.pem, and ca-key.pem with mode 0600. It never replaces an
// existing CA, or a part of one: then the error wraps fs.ErrExist.
func (d CADir) Init(cn string, lifetime time.Duration, now time.Time) (*Authority, error) {
	if err := CheckUser(cn); err != nil {
		return nil, err
	}
	if err := CheckLifetime(lifetime); err != nil {
		return nil, err
	}
	if err := d.checkNoCA(); err != nil {
		return nil, err
	}

	a, err := NewAuthority(AuthorityOptions{CN: cn, Lifetime: lifetime, Now: now, Begins: calendar.Begins(now, lifetime)})
	if err != nil {
		return nil, err
	}
	key, err := d.Passphrases.EncodeKey(a.key)
	if err != nil {
		return nil, err
	}

	dir := d.Path
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("--dir %s: %w", dir, err)
	}
	if err := writeCA(dir, caCertFile, EncodeCertificates(a.cert), key); err != nil {
		return nil, fmt.Errorf("--dir %s: %w", dir, err)
	}
	return a, nil
}

// checkNoCA returns an error if the directory has a CA, or a part of one.
func (d CADir) checkNoCA() error {
	path := func(name string) string { return filepath.Join(d.Path, name) }
	switch {
	case exists(path(caCertFile)):
		return wording.Refuse(fs.ErrExist, "--dir %s: %s already exists, and a new CA would invalidate its certificates; choose another directory", d.Path, path(caCertFile))
	case exists(path(caRequestFile)):
		return wording.Refuse(fs.ErrExist, "--dir %s: %s has not been signed yet: import the certificate with `conclave cert ca import --dir %[1]s FILE`, or choose another directory",
			d.Path, path(caRequestFile))
	case exists(path(caKeyFile)):
		return wording.Refuse(fs.ErrExist, "--dir %s: %s exists without %s, so the CA is incomplete; remove that file, or choose another directory",
			d.Path, path(caKeyFile), caCertFile)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// writeCA creates the key of a CA together with its certificate, or with its certificate request. It
// creates both files or neither.
func writeCA(dir, name string, cert, key []byte) error {
	// The key first: a certificate without it would look like a CA.
	keyPath := filepath.Join(dir, caKeyFile)
	if err := durable.CreateFile(keyPath, key, 0o600); err != nil {
		return err
	}
	err := durable.CreateFile(filepath.Join(dir, name), cert, 0o644)
	if err != nil {
		// Remove the key, or checkNoCA would reject the next attempt.
		if removeErr := os.Remove(keyPath); removeErr != nil {
			return fmt.Errorf("%w; the incomplete CA could not be removed: %w", err, removeErr)
		}
		_ = durable.SyncDir(dir) // err is the one to report
	}
	return err
}

// Open opens a CA that Init or Import created, or any other CA in files of those names. Its key
// may be readable by the group, but not by everybody.
func (d CADir) Open() (*Authority, error) {
	a, err := d.open()
	if err != nil {
		return nil, fmt.Errorf("--ca-dir %s: %w", d.Path, err)
	}
	return a, nil
}

func (d CADir) open() (*Authority, error) {
	certPEM, err := os.ReadFile(filepath.Join(d.Path, caCertFile))
	switch {
	case errors.Is(err, fs.ErrNotExist) && exists(filepath.Join(d.Path, caRequestFile)):
		return nil, fmt.Errorf("%s does not exist yet; submit %s to the parent CA, then import the certificate with `conclave cert ca import --dir %s FILE`", caCertFile, caRequestFile, d.Path)
	case errors.Is(err, fs.ErrNotExist):
		return nil, d.missingFileError(caCertFile)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", caCertFile, err)
	}

	key, err := d.key()
	if err != nil {
		return nil, err
	}

	if certPEM, err = pemfile.Text(certPEM); err != nil {
		return nil, fmt.Errorf("%s: %w", caCertFile, err)
	}
	cert, err := parseOne(certPEM)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", caCertFile, err)
	}

	a, err := JoinAuthority(cert, key, "")
	if err != nil {
		return nil, err
	}
	a.issuers, err = d.issuers(cert)
	return a, err
}

func (d CADir) missingFileError(name string) error {
	return fmt.Errorf("%s not found; create a CA with `conclave cert ca init --dir %s`", name, d.Path)
}

func (d CADir) key() (crypto.Signer, error) {
	text, err := ReadPrivate(filepath.Join(d.Path, caKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, d.missingFileError(caKeyFile)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", caKeyFile, err)
	}
	key, err := d.Passphrases.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", caKeyFile, err)
	}
	return key, nil
}
