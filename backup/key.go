package backup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// ErrNoKey means that a file is encrypted, and that no given key opens it.
var ErrNoKey = errors.New("encrypted")

// Every encrypted file begins with one of these, depending on its form.
const (
	ageHeader   = "age-encryption.org/"
	armorHeader = armor.Header
)

// NewKey generates a key for encrypted backups. It returns the content of the key file, in the
// format of age-keygen, and the public key.
func NewKey(now time.Time) (file, public string, err error) {
	k, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", err
	}
	public = k.Recipient().String()
	return fmt.Sprintf("# created: %s\n# public key: %s\n%s\n", now.Format(time.RFC3339), public, k), public, nil
}

// PublicKey returns the public key of a file that NewKey has generated.
func PublicKey(keyFile string) (string, error) {
	keys, err := readKeys(keyFile)
	if err != nil {
		return "", err
	}
	key, ok := keys[0].(*age.X25519Identity)
	if !ok || len(keys) > 1 {
		return "", fmt.Errorf("%s does not contain exactly one key of \"conclave snapshot keygen\"", keyFile)
	}
	return key.Recipient().String(), nil
}

// A Recipient is a public key to which backups are encrypted.
type Recipient = age.Recipient

// maxRecipients is the most that age accepts when it decrypts.
const maxRecipients = 1024

// ParseRecipients parses a list of public keys, and of files with one public key a line.
func ParseRecipients(list []string) ([]Recipient, error) {
	var out []Recipient
	for _, s := range list {
		content := []byte(s)
		switch {
		case strings.HasPrefix(strings.ToUpper(s), "AGE-SECRET-KEY-"):
			return nil, errors.New("this is a private key, which members must not have: generate a new key pair, because this one is exposed, and specify its public key (age1...)")
		case !strings.HasPrefix(s, "age1"):
			var err error
			if content, err = readFile(s); err != nil {
				return nil, fmt.Errorf("%q is neither a public key (age1...) nor a file of public keys: %w", s, err)
			}
			if strings.Contains(textfile.Unchecked(content), "AGE-SECRET-KEY-") {
				return nil, fmt.Errorf("%s contains a private key, which members must not have: put the public key (age1...) in a separate file", s)
			}
		}

		found, err := age.ParseRecipients(strings.NewReader(textfile.Tidy(textfile.Unchecked(content))))
		if err != nil {
			return nil, fmt.Errorf("%q: %w", s, textfile.Explain(content, err))
		}
		out = append(out, found...)
	}

	if len(out) > maxRecipients {
		return nil, fmt.Errorf("a backup that is encrypted to %d keys could not be decrypted: specify at most %d", len(out), maxRecipients)
	} else if len(out) > 0 {
		if _, err := Encrypt(io.Discard, out); err != nil { // such as post-quantum keys together with others
			return nil, fmt.Errorf("cannot encrypt to these keys: %w", err)
		}
	}
	return out, nil
}

// Encrypt returns a writer that encrypts to the recipients and writes the result to w. Its
// Close must be called, and does not close w.
func Encrypt(w io.Writer, to []Recipient) (io.WriteCloser, error) { return age.Encrypt(w, to...) }

// Encrypted reports whether r begins an encrypted file. It consumes nothing of r.
func Encrypted(r *bufio.Reader) bool {
	prefix, _ := r.Peek(len(armorHeader)) // what is shorter is not encrypted
	return strings.HasPrefix(string(prefix), ageHeader) || string(prefix) == armorHeader
}

func readKeys(keyFile string) ([]age.Identity, error) {
	if strings.Contains(strings.ToUpper(keyFile), "AGE-SECRET-KEY-") { // an error about the file would show it
		return nil, errors.New("specify the path of the key file, and not the private key itself")
	}
	content, err := readFile(keyFile)
	if err != nil {
		return nil, err
	}
	keys, err := age.ParseIdentities(strings.NewReader(textfile.Tidy(textfile.Unchecked(content))))
	if err != nil {
		return nil, fmt.Errorf("%s is not a key file of \"conclave snapshot keygen\": %w", keyFile, textfile.Explain(content, err))
	}
	return keys, nil
}

// Decrypt returns the content of an encrypted file. keyFile has the format of NewKey. Error:
// ErrNoKey. Reading from the result fails if the file is damaged.
func Decrypt(r *bufio.Reader, keyFile string) (io.Reader, error) {
	keys, err := readKeys(keyFile)
	if err != nil { // the backup must not count as damaged
		return nil, fmt.Errorf("%w, and the private key cannot be read: %w", ErrNoKey, err)
	}

	var from io.Reader = r
	if prefix, _ := r.Peek(len(armorHeader)); string(prefix) == armorHeader {
		from = armor.NewReader(r)
	}
	plain, err := age.Decrypt(from, keys...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, fmt.Errorf("%w with a different key than the one in %s", ErrNoKey, keyFile)
	}
	return plain, err
}
