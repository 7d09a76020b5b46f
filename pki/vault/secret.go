package vault

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	"github.com/conclave-kv/conclave/pki/calendar"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
)

// The cluster secret file is text: a comment, then three PEM blocks in this
// order. The first holds the seal key under headers, the others the admission
// CA.
const (
	pemSecret     = "CONCLAVE CLUSTER SECRET"
	headerVersion = "Version"
	headerDomain  = "Trust-Domain"
	headerSum     = "Checksum"
	secretVersion = "1"
)

const secretComment = `# The secret of one conclave cluster. Give the same file to every member with
# --cluster-secret-file, readable by nobody else. Whoever reads it can join the
# cluster, and with a member's disk can issue any certificate of it.
`

// ErrSecretFile is wrapped when the file of --cluster-secret-file cannot be used. The text names
// the file and says what to do.
var ErrSecretFile = errors.New("--cluster-secret-file")

// Secret is the cluster secret, by which members trust each other while the cluster forms. It is
// safe for concurrent use.
type Secret struct {
	path        string // where it was loaded from, for messages
	trustDomain string
	admission   *certificate.Authority
	sealKey     [sealKeySize]byte
}

// NewSecret generates a new trust domain with its admission CA and seal key.
func NewSecret(now time.Time) (*Secret, error) {
	var id [8]byte
	_, _ = rand.Read(id[:])                                        // never fails
	return NewSecretOf(hex.EncodeToString(id[:])+".internal", now) // the host of a URI must be fully qualified (RFC 5280, section 4.2.1.6)
}

// NewSecretOf generates an admission CA and a seal key for a trust domain.
func NewSecretOf(trustDomain string, now time.Time) (*Secret, error) {
	s := &Secret{trustDomain: trustDomain}
	_, _ = rand.Read(s.sealKey[:]) // never fails
	ca, err := certificate.NewAuthority(certificate.AuthorityOptions{
		CN: "conclave admission CA " + s.trustDomain, TrustDomain: s.trustDomain, Now: now, Crosses: true,
		Begins: calendar.Begins(now, certificate.CALifetime),
	})
	if err != nil {
		return nil, err
	}
	s.admission = ca
	return s, nil
}

// Admission returns the CA that admits hosts while the cluster forms.
func (s *Secret) Admission() *certificate.Authority { return s.admission }

// Created returns when the secret was generated. The start of its CA's validity is backdated, so it cannot tell.
func (s *Secret) Created() time.Time {
	return s.admission.Certificate().NotAfter.Add(-certificate.CALifetime)
}

// TrustDomain returns the name of the trust domain. It is not secret.
func (s *Secret) TrustDomain() string { return s.trustDomain }

// String names the secret by its trust domain.
func (s *Secret) String() string { return "cluster secret of trust domain " + s.trustDomain }

// GoString is String: %#v must not print keys either.
func (s *Secret) GoString() string { return s.String() }

// Write creates the file durably with mode 0600, and its directory if that is missing. Everybody
// may enter the directory, since members may run as another user, who reads the file through its
// group. Write never replaces a file, because that would cut off its cluster: then the error
// wraps fs.ErrExist.
func (s *Secret) Write(path string) error {
	text, err := s.Encode()
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("--out %s: %w", path, err)
	}
	switch err := durable.CreateFile(path, text, 0o600); {
	case errors.Is(err, fs.ErrExist):
		return wording.Refuse(fs.ErrExist, "--out %s already exists and was not overwritten, because replacing a cluster secret locks out its cluster; choose another file name", path)
	case err != nil:
		return fmt.Errorf("--out %s: %w", path, err)
	}
	return nil
}

// Encode returns the content of the secret's file.
func (s *Secret) Encode() ([]byte, error) {
	key, err := s.admission.KeyDER()
	if err != nil {
		return nil, err
	}

	var b bytes.Buffer
	b.WriteString(secretComment)
	block := &pem.Block{
		Type:    pemSecret,
		Headers: map[string]string{headerVersion: secretVersion, headerDomain: s.trustDomain, headerSum: s.checksum()},
		Bytes:   s.sealKey[:],
	}
	if err := pem.Encode(&b, block); err != nil {
		return nil, fmt.Errorf("encode the cluster secret: %w", err)
	}
	b.Write(certificate.EncodeCertificates(s.admission.Certificate()))
	b.Write(pem.EncodeToMemory(&pem.Block{Type: pemfile.Key, Bytes: key}))
	return b.Bytes(), nil
}

// checksum detects damage in copying. Otherwise it would show only when the members do not form a
// cluster. Eight bytes of a hash of a random key and public data reveal nothing about the key.
func (s *Secret) checksum() string {
	h := sha256.New()
	h.Write([]byte(s.trustDomain)) // a hash does not fail
	h.Write(s.sealKey[:])
	h.Write(s.admission.Certificate().Raw)
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// LoadSecret reads the file of --cluster-secret-file. It refuses a file that everybody can read.
// Errors wrap ErrSecretFile.
func LoadSecret(path string) (*Secret, error) {
	text, err := certificate.ReadPrivate(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w %s: no such file; if the cluster exists, copy its secret from a member or your secret store; "+
			"only for a new cluster, generate one with `conclave cluster-secret new`", ErrSecretFile, path)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w %s: not readable by this user; use sudo. If this is the user that runs the member, make it the owner of the file", ErrSecretFile, path)
	case err != nil:
		return nil, fmt.Errorf("%w %s: %w", ErrSecretFile, path, err)
	}

	s, err := ParseSecret(text)
	if err != nil {
		return nil, fmt.Errorf("%w %s: %w; copy the file again from another member or your secret store", ErrSecretFile, path, err)
	}
	s.path = path
	return s, nil
}

// ParseSecret parses the content of a cluster secret file. Its errors are short phrases that
// never quote the content.
func ParseSecret(content []byte) (*Secret, error) {
	text := strings.TrimSpace(textfile.Tidy(textfile.Unchecked(content)))
	blocks, err := pemfile.Blocks(content)
	switch {
	case errors.Is(err, pemfile.ErrNoPEM), errors.Is(err, pemfile.ErrEmpty):
		return nil, errors.New("not a cluster secret")
	case err != nil:
		return nil, err
	case blocks[0].Type != pemSecret:
		return nil, errors.New("not a cluster secret")
	case !strings.HasSuffix(text, "-----"):
		return nil, fmt.Errorf("damaged or truncated after block %d", len(blocks))
	case blocks[0].Headers[headerVersion] != secretVersion:
		return nil, textfile.Explain(content,
			fmt.Errorf("unsupported cluster secret format %.20q (this version supports format %s)", blocks[0].Headers[headerVersion], secretVersion))
	case len(blocks) != 3 || blocks[1].Type != pemfile.Certificate || blocks[2].Type != pemfile.Key:
		return nil, errors.New("incomplete, or contains more than one cluster secret")
	case len(blocks[0].Bytes) != sealKeySize:
		return nil, errors.New("its seal key has the wrong size")
	}

	s := &Secret{trustDomain: blocks[0].Headers[headerDomain]}
	if !certificate.IsTrustDomain(s.trustDomain) {
		return nil, textfile.Explain(content, errors.New("its trust domain is malformed"))
	}
	copy(s.sealKey[:], blocks[0].Bytes)

	ca, err := certificate.ParseAuthority(blocks[1].Bytes, blocks[2].Bytes, s.trustDomain)
	if err != nil {
		return nil, fmt.Errorf("its admission CA is unusable: %w", err)
	}
	s.admission = ca

	if blocks[0].Headers[headerSum] != s.checksum() {
		return nil, errors.New("damaged: checksum mismatch")
	}
	return s, nil
}
