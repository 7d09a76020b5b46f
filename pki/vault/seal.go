package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
)

// A sealed text consists of a format byte, a salt, a nonce and the AES-256-GCM ciphertext. Each
// has its own key, derived from the seal key and the salt by HKDF-SHA256 (RFC 5869). So no nonce
// repeats under one key, however much is sealed. The context is part of the derivation and of the
// associated data, so that a text sealed for one purpose cannot be unsealed for another.
const (
	sealFormat  = 1
	sealKeySize = 32
	saltSize    = 32
	nonceSize   = 12
)

// ErrUnseal means that a sealed text is damaged, or was sealed with another cluster secret or for
// another purpose.
var ErrUnseal = errors.New("cannot be unsealed: wrong key, or damaged")

// Seal encrypts plain for the purpose named by context.
func (s *Secret) Seal(context string, plain []byte) ([]byte, error) {
	// Allocate the header, with capacity for the ciphertext and its 16-byte GCM tag.
	out := make([]byte, 1+saltSize+nonceSize, 1+saltSize+nonceSize+len(plain)+16)
	out[0] = sealFormat
	_, _ = rand.Read(out[1:]) // never fails

	aead, err := s.aead(out[1:1+saltSize], context)
	if err != nil {
		return nil, fmt.Errorf("seal %s: %w", context, err)
	}
	return aead.Seal(out, out[1+saltSize:], plain, []byte(context)), nil
}

// Unseal decrypts the output of Seal with the same secret and context. For other input the error
// wraps ErrUnseal.
func (s *Secret) Unseal(context string, sealed []byte) ([]byte, error) {
	const headerSize = 1 + saltSize + nonceSize
	if len(sealed) < headerSize || sealed[0] != sealFormat {
		return nil, fmt.Errorf("%s %w", context, ErrUnseal)
	}

	aead, err := s.aead(sealed[1:1+saltSize], context)
	if err != nil {
		return nil, fmt.Errorf("unseal %s: %w", context, err)
	}
	plain, err := aead.Open(nil, sealed[1+saltSize:headerSize], sealed[headerSize:], []byte(context))
	if err != nil {
		return nil, fmt.Errorf("%s %w", context, ErrUnseal)
	}
	return plain, nil
}

// aead derives a 32-byte key from the seal key, salt and context, and returns its AES-256-GCM cipher.
func (s *Secret) aead(salt []byte, context string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, s.sealKey[:], salt, "conclave seal "+context, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}
