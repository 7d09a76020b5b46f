package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// checkedFiles are the files of a data directory that their packages write with
// durable.WriteChecked.
var checkedFiles = []string{
	formationFile, "member/identity.json", "member/claims.json", "member/backup/record.json",
	"pki/mirror.pb", "pki/peer.pem", "pki/server.pem", "pki/peer-ca.pem", "pki/client-ca.pem", "pki/revocations", "pki/renewals.json", "pki/joined.pb",
	"pki/old-cas.pem",
	"acme/account.pem", "acme/certificate.pem", "acme/orders.json",
	"fixtures/*/cert.pem", "fixtures/*/key.pem",
}

// RepairFiles verifies the small files of a locked directory, and repairs each from its copy, or
// the copy from the file. It calls allow before each repair, and repaired after it.
func (d *Dir) RepairFiles(allow func() error, repaired func(path string)) error {
	var errs []error
	for _, pattern := range checkedFiles {
		names, err := fs.Glob(os.DirFS(d.Path), pattern)
		errs = append(errs, err)
		for _, name := range names {
			path, err := durable.Repair(filepath.Join(d.Path, name), allow)
			if path != "" {
				repaired(path)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
