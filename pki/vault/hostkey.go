package vault

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"filippo.io/age"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// HostKeyFile is the usual name of a host key, beside the cluster secret file.
const HostKeyFile = "host.key"

// HostKey is the key of one host. Together with the data of a member it decrypts the private keys of the
// cluster's CAs; it is useless without that data. It is safe for concurrent use.
type HostKey struct {
	path     string
	identity *age.X25519Identity

	mu    sync.Mutex
	marks map[string]*marks // by trust domain
}

// NewHostKey generates a key and writes it to a new file with mode 0600. It never replaces a file,
// because the member that uses it would lose access to the CAs: then the error wraps fs.ErrExist.
func NewHostKey(path string, now time.Time) (*HostKey, error) {
	k, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("generate a host key: %w", err)
	}

	text := fmt.Sprintf("# The host key for the CAs of a conclave cluster. Exclude it from backups: together with a\n"+
		"# backup of a member's data it can issue any certificate. Created %s.\n# public key: %s\n%s\n",
		now.UTC().Format(time.RFC3339), k.Recipient(), k)
	if err := durable.CreateFile(path, []byte(text), 0o600); err != nil {
		return nil, err
	}
	return &HostKey{path: path, identity: k, marks: map[string]*marks{}}, nil
}

// LoadHostKey reads a host key file. It refuses a file that everybody can read. If there is no file,
// the error wraps fs.ErrNotExist.
func LoadHostKey(path string) (*HostKey, error) {
	text, err := certificate.ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("--host-key-file %s: %w", path, err)
	}

	tidy := textfile.Tidy(textfile.Unchecked(text))
	ids, err := age.ParseIdentities(strings.NewReader(tidy))
	if err != nil || len(ids) != 1 {
		return nil, fmt.Errorf("--host-key-file %s does not contain a host key: %w", path,
			textfile.Explain(text, errors.New("move the file away and restart the member to generate a new one")))
	}
	id, ok := ids[0].(*age.X25519Identity)
	if !ok {
		return nil, fmt.Errorf("--host-key-file %s contains an unsupported type of key: move the file away and restart the member to generate a new one", path)
	}

	k := &HostKey{path: path, identity: id, marks: map[string]*marks{}}
	for line := range strings.Lines(textfile.Plain(tidy)) {
		k.parseMark(line)
	}
	return k, nil
}

// EnsureHostKey loads a host key file, or creates it if it does not exist. The directory must exist.
func EnsureHostKey(path string, now time.Time) (*HostKey, error) {
	k, err := LoadHostKey(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return k, err
	}

	if _, err := os.Stat(filepath.Dir(path)); err != nil {
		return nil, err // a missing directory is probably a typing error
	}
	if k, err = NewHostKey(path, now); errors.Is(err, fs.ErrExist) {
		return LoadHostKey(path) // another member on this host has just created it
	}
	return k, err
}

// Path returns the name of the file.
func (k *HostKey) Path() string { return k.path }

// Recipient returns the public key, age1... It is not secret.
func (k *HostKey) Recipient() string { return k.identity.Recipient().String() }

// String names the key by its public half.
func (k *HostKey) String() string { return "host key " + k.Recipient() }

// GoString is String: %#v must not print keys either.
func (k *HostKey) GoString() string { return k.String() }
