package vault

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// RecoveryKey opens the private keys of the CAs when all host keys and the cluster secret are
// lost. The operator creates it, and the cluster knows only its public half.
type RecoveryKey struct{ identity *age.X25519Identity }

// NewRecoveryKey writes a new key to a file that does not exist, mode 0600, and returns it.
func NewRecoveryKey(path string, now time.Time) (*RecoveryKey, error) {
	k, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("generate a recovery key: %w", err)
	}
	text := fmt.Sprintf("# A recovery key of a conclave cluster. With a backup or a disk of any member it can issue any\n"+
		"# certificate: keep it offline, away from both. Created %s.\n# public key: %s\n%s\n", now.UTC().Format(time.RFC3339), k.Recipient(), k)
	switch err := durable.CreateFile(path, []byte(text), 0o600); {
	case errors.Is(err, fs.ErrExist):
		return nil, wording.Refuse(fs.ErrExist, "--out %s already exists and was not overwritten: choose another file name", path)
	case err != nil:
		return nil, fmt.Errorf("--out %s: %w", path, err)
	}
	return &RecoveryKey{k}, nil
}

// LoadRecoveryKey reads the file of --recovery-key-file.
func LoadRecoveryKey(path string) (*RecoveryKey, error) {
	text, err := certificate.ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("--recovery-key-file %s: %w", path, err)
	}
	ids, err := age.ParseIdentities(strings.NewReader(textfile.Tidy(textfile.Unchecked(text))))
	if err == nil && len(ids) == 1 {
		if id, ok := ids[0].(*age.X25519Identity); ok {
			return &RecoveryKey{id}, nil
		}
	}
	return nil, fmt.Errorf("--recovery-key-file %s does not contain a recovery key: %w", path,
		textfile.Explain(text, errors.New("specify the file created by conclave recovery-key new")))
}

// IsRecipient reports whether s is the public half of a host key or a recovery key.
func IsRecipient(s string) bool {
	_, err := age.ParseX25519Recipient(s)
	return err == nil
}

// Recipient returns the public key, age1... It is not secret.
func (k *RecoveryKey) Recipient() string { return k.identity.Recipient().String() }

// String names the key by its public half.
func (k *RecoveryKey) String() string { return "recovery key " + k.Recipient() }

// GoString is String: %#v must not print keys either.
func (k *RecoveryKey) GoString() string { return k.String() }
