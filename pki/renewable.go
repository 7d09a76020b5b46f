package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// CheckRenewable returns certificate.ErrRevoked if renewing cert with the CA in a data directory would bring
// back access that was removed. Call CatchUp first: a stopped member knows only the revocations from before.
func CheckRenewable(dataDir string, cert *x509.Certificate) error {
	serials, err := durable.ReadChecked(mirrorPath(dataDir, mirrorSerials))
	switch {
	case errors.Is(err, fs.ErrNotExist): // the member has never seen a revocation
		return nil
	case err != nil:
		return fmt.Errorf("%w; remove the file, and restart the member", err)
	case slices.Contains(strings.Fields(string(serials)), cert.SerialNumber.Text(16)):
		return wording.Refuse(certificate.ErrRevoked, "it was revoked, or its user was deleted")
	}
	return nil
}

// saveRevoked writes the file that CheckRenewable reads, unless view has the revocations of saved, which may be nil.
func saveRevoked(dataDir string, view, saved *ledger.View) error {
	if maps.Equal(view.Revoked(), saved.Revoked()) {
		return nil
	}
	var text []byte
	for _, serial := range slices.Sorted(maps.Keys(view.Revoked())) {
		text = fmt.Appendln(text, certificate.SerialText([]byte(serial)))
	}
	return durable.WriteChecked(mirrorPath(dataDir, mirrorSerials), text, 0o600)
}
