package filetls_test

import (
	"crypto/ecdsa"
	"encoding/asn1"
	"encoding/pem"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestPassphrases_lockAndOpen(t *testing.T) {
	key := pkitest.NewKey(t)
	file := certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte("correct horse\r\nanother\n")))
	encrypted, err := file.EncodeKey(key)
	if err != nil {
		t.Fatal(err)
	}
	if !certificate.KeyLocked(encrypted) {
		t.Fatal("the key is not encrypted")
	}

	secondMatches := certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte("wrong\n\ncorrect horse")))
	got, err := secondMatches.ParseKey(encrypted)
	if err != nil {
		t.Fatal(err)
	}
	if !got.Public().(*ecdsa.PublicKey).Equal(key.Public()) {
		t.Fatal("the decrypted key differs")
	}
}

// TestPassphrases_refusals configures a port with a key that cannot be decrypted.
func TestPassphrases_refusals(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	plain, err := os.ReadFile(f.path("n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}

	good := certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte("secret word")))
	encrypted, err := good.Lock(plain)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(encrypted)

	// Data that ends in the middle of a block of the cipher.
	var keyInfo struct {
		Algorithm asn1.RawValue
		Data      []byte
	}
	if _, err := asn1.Unmarshal(block.Bytes, &keyInfo); err != nil {
		t.Fatal(err)
	}
	keyInfo.Data = keyInfo.Data[1:]
	truncated, err := asn1.Marshal(keyInfo)
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		key  []byte
		file certificate.Passphrases
		want string
	}{
		"no file":   {encrypted, "", "--key-passphrase-file"},
		"missing":   {encrypted, "/nowhere/pass", "/nowhere/pass: no such file"},
		"wrong":     {encrypted, certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte("other"))), "no passphrase in"},
		"empty":     {encrypted, certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte("\n"))), "the file is empty"},
		"many":      {encrypted, certificate.Passphrases(pkitest.WriteFile(t, "pass", []byte(strings.Repeat("a\n", 17)))), "17 lines"},
		"damaged":   {pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: truncated}), good, "(damaged or cut off"},
		"cut off":   {encrypted[:len(encrypted)/2], good, "damaged or cut off"},
		"not a key": {pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: []byte{1}}), good, "no passphrase in"},
	} {
		t.Run(name, func(t *testing.T) {
			path := f.write("n1-key.pem", c.key)
			_, err := filetls.New(filetls.Options{Client: f.port("n1"), Passphrases: c.file, Log: zerolog.Nop()})
			pkitest.WantError(t, err, nil, path, c.want)
			if strings.Contains(err.Error(), "secret word") {
				t.Fatal("the error contains the passphrase")
			}
		})
	}

	f.write("n1-key.pem", encrypted)
	mustFileTLS(t, filetls.Options{Client: f.port("n1"), Passphrases: good})
}
