package certificate

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/cloudflare/cfssl/helpers/derhelpers"
	"github.com/youmark/pkcs8"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// Passphrases is the name of a file with the passphrases of private keys, one a line. They are
// tried in turn. An empty name means no file.
type Passphrases string

// The number of attempts is bounded, because key derivation is slow by design. One line of the file yields up to
// four candidates: see textfile.SecretLines.
const (
	maxPassphrases = 16
	maxAttempts    = 4 * maxPassphrases
)

// ErrKeyLocked means that a private key is encrypted, and no passphrase file was specified.
var ErrKeyLocked = errors.New("the key is encrypted with a passphrase: specify the passphrase file with --key-passphrase-file")

// decrypt returns the text of a key file with its first key decrypted. It returns the text
// unchanged if that key is not locked.
func (p Passphrases) decrypt(text []byte) ([]byte, error) {
	block := encryptedKey(text)
	if block == nil {
		return text, nil
	}

	phrases, content, err := p.read()
	if err != nil {
		return nil, err
	}

	for _, phrase := range phrases {
		var decrypted *pem.Block
		if decrypted, err = decryptBlock(block, []byte(phrase)); err == nil {
			return pem.EncodeToMemory(decrypted), nil
		}
	}

	// A passphrase may have any bytes, so the encoding matters only if none of them works.
	return nil, fmt.Errorf("no passphrase in --key-passphrase-file %s decrypts the key (%w)", p, cmp.Or(textfile.Check(content), err))
}

// read returns the passphrases to try, at least one, and the file's content.
// EncodeKey encrypts with the first one.
func (p Passphrases) read() (phrases []string, content []byte, err error) {
	if p == "" {
		return nil, nil, ErrKeyLocked
	}
	if content, err = ReadPrivate(string(p)); err != nil {
		return nil, nil, fmt.Errorf("--key-passphrase-file %s: %w", p, wording.WithoutPath(err))
	}

	phrases, lineCount := textfile.SecretLines(content)
	switch {
	case lineCount == 0:
		return nil, nil, fmt.Errorf("--key-passphrase-file %s: the file is empty; write the passphrase into it", p)
	case lineCount > maxPassphrases:
		return nil, nil, fmt.Errorf("--key-passphrase-file %s: %d lines; expected one passphrase per line, and at most %d", p, lineCount, maxPassphrases)
	}
	return phrases[:min(len(phrases), maxAttempts)], content, nil
}

// KeyLocked reports whether the first key in a file is locked with a passphrase.
func KeyLocked(text []byte) bool { return encryptedKey(text) != nil }

// Lock is EncodeKey for a key that is in PEM already.
func (p Passphrases) Lock(keyPEM []byte) ([]byte, error) {
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	return p.EncodeKey(key)
}

// encryptedKey returns the first key of a file if it is encrypted, in either form that openssl writes: PKCS#8
// or RFC 1421. Otherwise it returns nil.
func encryptedKey(text []byte) *pem.Block {
	first, err := pemfile.First(text, pemfile.Key)
	if err != nil {
		return nil // the parsers that follow say what is wrong
	}
	b, _ := pem.Decode(first)
	if b.Type == "ENCRYPTED "+pemfile.Key || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
		return b
	}
	return nil
}

// decryptBlock decrypts a key. Its errors never quote the passphrase.
func decryptBlock(b *pem.Block, phrase []byte) (decrypted *pem.Block, err error) {
	defer func() {
		// The ciphers panic if the data ends in the middle of a block.
		if recover() != nil {
			err = pemfile.ErrDamaged
		}
	}()

	// This header marks legacy RFC 1421 encryption. It has no integrity check, so parse the result to verify the passphrase.
	if b.Headers["Proc-Type"] != "" {
		der, err := x509.DecryptPEMBlock(b, phrase) //nolint:staticcheck // weak as it is, people have such files
		if err == nil {
			_, err = derhelpers.ParsePrivateKeyDER(der)
		}
		if err != nil {
			return nil, x509.IncorrectPasswordError
		}
		return &pem.Block{Type: b.Type, Bytes: der}, nil
	}

	key, _, err := pkcs8.ParsePrivateKey(b.Bytes, phrase)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &pem.Block{Type: pemfile.Key, Bytes: der}, err
}

// encryptOptions are those of `openssl pkey -aes256`, with more iterations: decrypting a key takes
// about a tenth of a second.
var encryptOptions = &pkcs8.Opts{
	Cipher:  pkcs8.AES256CBC,
	KDFOpts: pkcs8.PBKDF2Opts{SaltSize: 16, IterationCount: 100_000, HMACHash: crypto.SHA256},
}

// EncodeKey returns a key as a PEM block. If p names a file, the key is encrypted with its first passphrase.
func (p Passphrases) EncodeKey(key crypto.Signer) ([]byte, error) {
	if p == "" {
		return EncodeKey(key)
	}

	phrases, _, err := p.read()
	if err != nil {
		return nil, err
	}

	der, err := pkcs8.MarshalPrivateKey(key, []byte(phrases[0]), encryptOptions)
	if err != nil {
		return nil, fmt.Errorf("encrypt a private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED " + pemfile.Key, Bytes: der}), nil
}
