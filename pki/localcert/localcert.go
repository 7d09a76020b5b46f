package localcert

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// Lifetime is that of a temporary certificate. A command may wait for a new member, or for a confirmation.
	Lifetime = 12 * time.Hour
	// maxValidity allows for the backdating of certificates.
	maxValidity = 2 * Lifetime

	prefix = "local-"
)

// Mark creates the marker of a certificate, and removes the expired markers of killed commands.
func Mark(dataDir string, cert *x509.Certificate) error {
	for _, marker := range list(dataDir, prefix) {
		if info, err := marker.Info(); err == nil && time.Since(info.ModTime()) > Lifetime {
			_ = os.Remove(filepath.Join(dir(dataDir), marker.Name())) // the next command tries again
		}
	}
	f, err := os.OpenFile(path(dataDir, cert), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// Unmark removes the marker of a certificate, if there is one.
func Unmark(dataDir string, cert *x509.Certificate) {
	_ = os.Remove(path(dataDir, cert)) // otherwise a later Mark removes it
}

// Marked reports whether a certificate is a temporary one of root that has a marker.
func Marked(dataDir string, cert *x509.Certificate) bool {
	if cert.Subject.CommonName != "root" || cert.NotAfter.Sub(cert.NotBefore) > maxValidity {
		return false
	}
	_, err := os.Lstat(path(dataDir, cert))
	return err == nil
}

// HasSerial reports whether a marker has this serial number. It must not decide about access, because
// the holder of a CA key can choose any serial number.
func HasSerial(dataDir string, serial []byte) bool {
	return len(list(dataDir, serialPrefix(serial))) > 0
}

func dir(dataDir string) string { return filepath.Join(dataDir, "pki") }

func serialPrefix(serial []byte) string { return fmt.Sprintf("%s%x.", prefix, serial) }

func path(dataDir string, cert *x509.Certificate) string {
	return filepath.Join(dir(dataDir), fmt.Sprintf("%s%x", serialPrefix(cert.SerialNumber.Bytes()), sha256.Sum256(cert.Raw)))
}

func list(dataDir, prefix string) []fs.DirEntry {
	entries, _ := os.ReadDir(dir(dataDir)) // an unreadable directory has no markers
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), prefix) })
}
