package host

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/vault"
)

// A FileCheck is a step of a start that loads files, without which a running member continues.
type FileCheck struct {
	// Paths are the files that the step may read. Those of unused settings are empty.
	Paths []string
	// Load returns the error with which a start would refuse the files. It changes nothing.
	Load func() error
}

// FileChecks returns the steps in which the start of a member with data loads the files that its settings name.
func (h *Host) FileChecks() []FileCheck {
	c := h.Config
	filesOf := func(t config.TLSFiles) []string {
		return []string{t.CertFile, t.KeyFile, t.ClientCertFile, t.ClientKeyFile, t.TrustedCAFile, t.CRLFile}
	}

	checks := []FileCheck{
		{slices.Concat(filesOf(c.ClientTLS), filesOf(c.PeerTLS), []string{c.KeyPassphraseFile}), h.checkOwnCertificates},
		{[]string{c.SNICertFile, c.SNIKeyFile, c.KeyPassphraseFile}, func() error { return errorOf(h.SNITLS()) }},
		{optionValues(c.AuthToken), func() error { return errorOf(config.JWT(c)) }},
		{c.BackupEncryptTo, h.checkBackupKeys},
	}
	if !c.BuiltInCA() {
		return checks
	}
	return append(checks,
		FileCheck{[]string{c.ClusterSecretFile, c.RecoveryKeyFile}, func() error { return errorOf(h.RenewerOptions(0)) }},
		FileCheck{[]string{c.ClusterSecretFile}, h.checkTrustDomain},
		FileCheck{[]string{config.HostKeyFile(c)}, h.checkHostKey},
		FileCheck{[]string{c.SNICAFile}, func() error { return errorOf(h.SNICAs()) }},
	)
}

func errorOf[T any](_ T, err error) error { return err }

// optionValues returns the values in a list of NAME=VALUE.
func optionValues(list string) (values []string) {
	for option := range strings.SplitSeq(list, ",") {
		_, value, _ := strings.Cut(option, "=")
		values = append(values, value)
	}
	return values
}

// checkOwnCertificates is FileTLS without the certificates that the member would generate or order.
func (h *Host) checkOwnCertificates() error {
	options, err := h.fileOptions()
	if err != nil {
		return err
	}

	options.Client = filePort(h.Config.ClientTLS)
	for _, port := range []*filetls.Port{&options.Peer, &options.Client} {
		if port.CertFile == "" {
			port.Source = noCertificate{}
		}
	}
	return errorOf(filetls.New(options))
}

// checkTrustDomain refuses the secret of another cluster. It leaves an unreadable secret to the check before it.
func (h *Host) checkTrustDomain() error {
	secret, _ := h.Secret()
	if secret == nil {
		return nil
	}

	_, err := pki.InspectKeys(h.Dir.Path, vault.Keychain{Secret: secret})
	if errors.Is(err, vault.ErrSecretFile) {
		return err
	}
	return nil
}

// checkHostKey accepts a missing file, which a start creates.
func (h *Host) checkHostKey() error {
	_, err := vault.LoadHostKey(config.HostKeyFile(h.Config))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// checkBackupKeys accepts the failures despite which a member starts without backups.
func (h *Host) checkBackupKeys() error {
	_, err := backup.ParseRecipients(h.Config.BackupEncryptTo)
	if err == nil || config.BackupOutage(err) {
		return nil
	}
	return errors.New("--backup-encrypt-to does not list valid public keys") // err may quote a line of the file
}
