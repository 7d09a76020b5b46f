package contexts

import (
	"crypto/x509"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// hookFile has the serial number of a renewed certificate until the command of cert renew --then has succeeded for it.
// Any command may renew a context's certificate, but only cert renew knows that hook.
const hookFile = "hook-pending"

// hookPath returns the marker of a certificate. Outside a context, a directory may have several certificates, and
// the name is hidden from programs that load every file.
func hookPath(certFile string) string {
	dir, name := filepath.Split(certFile)
	if IsStored(certFile) {
		return dir + hookFile
	}
	return dir + "." + name + "." + hookFile
}

// targetHookPath is hookPath for the target of a symbolic link, which may have been renewed under its own name.
// A renewal under the name of the link replaces the link.
func targetHookPath(certFile string) string {
	if target, err := filepath.EvalSymlinks(certFile); err == nil {
		certFile = target
	}
	return hookPath(certFile)
}

// SetHookPending records that no hook has run for cert. Call it before writing cert to certFile, so that a crash
// cannot skip the hook.
func SetHookPending(certFile string, cert *x509.Certificate) error {
	// The certificate's owner must be able to read the file if root wrote it.
	return durable.WriteFile(hookPath(certFile), []byte(cert.SerialNumber.Text(16)), 0o644)
}

// HookPending reports whether cert is from a renewal for which no hook has run.
func HookPending(certFile string, cert *x509.Certificate) bool {
	serial, err := os.ReadFile(targetHookPath(certFile))
	return err == nil && string(serial) == cert.SerialNumber.Text(16)
}

// ClearHookPending records that a hook has run for cert. That of a later renewal stays pending.
func ClearHookPending(certFile string, cert *x509.Certificate) error {
	if !HookPending(certFile, cert) {
		return nil
	}
	return durable.Remove(targetHookPath(certFile))
}
