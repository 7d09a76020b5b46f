package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// sumsName is the file with the checksums of all others; its signature is beside it.
const sumsName = "SHA256SUMS"

// readKey reads the key that signs the checksums; without a file there is none.
func readKey(file string) (*ecdsa.PrivateKey, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the signing key: %w", err)
	}

	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			if key, ok := key.(*ecdsa.PrivateKey); ok {
				return key, nil
			}
		}
	}
	return nil, fmt.Errorf("%s contains no PEM-encoded ECDSA key; generate one with: openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out FILE", file)
}

// writeSums writes the checksums as sha256sum does, and signs them. Without a key it says so.
func writeSums(out string, key *ecdsa.PrivateKey) error {
	files, err := filepath.Glob(filepath.Join(out, "conclave*"))
	if err != nil {
		return err
	}

	var sums strings.Builder
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(text), filepath.Base(f))
		fmt.Println(f)
	}

	path := filepath.Join(out, sumsName)
	if err := os.WriteFile(path, []byte(sums.String()), 0o644); err != nil {
		return err
	}
	fmt.Println(path)

	if key == nil {
		fmt.Printf("%s is not signed: no key was specified. Set RELEASE_KEY=FILE\n", path)
		return nil
	}

	digest := sha256.Sum256([]byte(sums.String()))
	// With a nil random source, the signature is deterministic (RFC 6979).
	sig, err := key.Sign(nil, digest[:], crypto.SHA256)
	if err != nil {
		return err
	}
	fmt.Println(path + ".sig")
	return os.WriteFile(path+".sig", sig, 0o644)
}
