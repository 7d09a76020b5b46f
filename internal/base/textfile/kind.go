package textfile

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// Kind is a kind of file that some reader expects, and that is a mistake for the others.
type Kind int

// The kinds that a caller can expect.
const (
	other        Kind = iota
	PEM               // certificates, keys, cluster secrets and join tokens
	AgeKey            // backup keys, host keys and recovery keys
	AgePublicKey      // recipients of backups
	Snapshot          // a database of conclave or etcd
	Settings          // lines of NAME=VALUE
)

// HeadSize is how many bytes from the start of a large file WrongKind needs.
const HeadSize = 4096

const (
	exportAsText = ": save it as plain text"
	decryptFirst = ": decrypt it first"
)

// signatures are the first bytes of files that are not text.
var signatures = []struct {
	kind   Kind
	offset int
	magic  string
	is     string
}{
	{Snapshot, 16, "\xed\xda\x0c\xed", "a snapshot or database file"},
	{other, 0, "\x1f\x8b", "gzip-compressed: decompress it with gunzip"},
	{other, 0, "\x28\xb5\x2f\xfd", "zstd-compressed: decompress it with unzstd"},
	{other, 0, "\xfd7zXZ\x00", "xz-compressed: decompress it with unxz"},
	{other, 4, "1AY&SY", "bzip2-compressed: decompress it with bunzip2"},
	{other, 0, "\x04\x22\x4d\x18", "lz4-compressed: decompress it with unlz4"},
	{other, 0, "PK\x03\x04", "a zip archive or an office document: extract the file, or save it as plain text"},
	{other, 0, "7z\xbc\xaf\x27\x1c", "a 7-Zip archive: extract the file"},
	{other, 257, "ustar", "a tar archive: extract the file"},
	{other, 0, "age-encryption.org/", "encrypted with age" + decryptFirst},
	{other, 0, "Salted__", "encrypted with openssl enc" + decryptFirst},
	{other, 0, "\x8c\x0d\x04", "encrypted with GnuPG" + decryptFirst},
	{other, 0, "\x84\x5e\x03", "encrypted with GnuPG" + decryptFirst},
	{other, 0, "\x85\x01\x0c\x03", "encrypted with GnuPG" + decryptFirst},
	{other, 0, "\x85\x01\x8c\x03", "encrypted with GnuPG" + decryptFirst},
	{other, 0, "\x85\x02\x0c\x03", "encrypted with GnuPG" + decryptFirst},
	{other, 0, "%PDF-", "a PDF document" + exportAsText},
	{other, 0, "\xff\xfe\x00\x00", "UTF-32 text: save it as UTF-8"},
}

// patterns match the start of a tidy text, after its empty lines and comments.
var patterns = []struct {
	kind  Kind
	start lazy.Pattern
	is    string
}{
	{other, lazy.Regexp(`^-----BEGIN AGE ENCRYPTED FILE`), "encrypted with age" + decryptFirst},
	{other, lazy.Regexp(`^-----BEGIN PGP MESSAGE`), "encrypted with GnuPG" + decryptFirst},
	{other, lazy.Regexp(`^\$ANSIBLE_VAULT;`), "encrypted with Ansible Vault" + decryptFirst},
	{other, lazy.Regexp(`^\{\\rtf`), "rich text (RTF)" + exportAsText},
	{other, lazy.Regexp(`(?i)^<(!doctype html|html)`), "a web page (HTML): download the raw file"},
	{other, lazy.Regexp(`^LS0tLS1CRUdJTi`), "base64-encoded PEM: decode it with base64 -d"},
	{PEM, lazy.Regexp(`^-----BEGIN CONCLAVE CLUSTER SECRET`), "a cluster secret"},
	{PEM, lazy.Regexp(`^-----BEGIN CONCLAVE JOIN TOKEN`), "a join token"},
	{PEM, lazy.Regexp(`^-----BEGIN [A-Z ]*CERTIFICATE REQUEST`), "a PEM certificate request"},
	{PEM, lazy.Regexp(`^-----BEGIN CERTIFICATE`), "a PEM certificate"},
	{PEM, lazy.Regexp(`^-----BEGIN [A-Z ]*PRIVATE KEY`), "a PEM private key"},
	{PEM, lazy.Regexp(`^-----BEGIN X509 CRL`), "a PEM certificate revocation list"},
	{PEM, lazy.Regexp(`^-----BEGIN `), "a PEM file"},
	{AgeKey, lazy.Regexp(`^AGE-SECRET-KEY-`), "an age secret key (a backup key, host key or recovery key)"},
	{AgePublicKey, lazy.Regexp(`^age1[a-z0-9]{58}`), "an age public key"},
	{Settings, lazy.Regexp(`^(export +)?[A-Z][A-Z0-9]*_[A-Z0-9_]+=`), "an environment file (NAME=VALUE)"},
}

// preamble matches empty lines and comments at the start of a tidy text.
var preamble = lazy.Regexp(`^((#.*)?\n)*`)

// A KindError says what a file is, and how to convert it if that is possible.
type KindError struct {
	Kind        Kind
	description string
}

func (e *KindError) Error() string { return "the file is " + e.description }

// WrongKind returns a [*KindError] if it recognizes the content as something other than the
// expected kinds, and otherwise nil.
func WrongKind(data []byte, expected ...Kind) error {
	if found := identify(data); found != nil && !slices.Contains(expected, found.Kind) {
		return found
	}
	return nil
}

func identify(data []byte) *KindError {
	for _, s := range signatures {
		if len(data) > s.offset && bytes.HasPrefix(data[s.offset:], []byte(s.magic)) {
			return &KindError{s.kind, s.is}
		}
	}
	text := Tidy(data)
	text = strings.TrimPrefix(text, preamble().FindString(text))
	for _, p := range patterns {
		if p.start().MatchString(text) {
			return &KindError{p.kind, p.is}
		}
	}
	return nil
}

// Explain returns why content could not be parsed: it is of the wrong kind, or has a pasted
// character. Otherwise it returns the parser's error.
func Explain(data []byte, parseErr error, expected ...Kind) error {
	if err := WrongKind(data, expected...); err != nil {
		return err
	}
	if err := CheckPasted(Text(data)); err != nil {
		return err
	}
	return parseErr
}

// AnnotateKind adds to an error what the content is, if that is not the expected kind.
func AnnotateKind(err error, data []byte, expected ...Kind) error {
	if found := WrongKind(data, expected...); found != nil {
		return fmt.Errorf("%w; %w", err, found)
	}
	return err
}
