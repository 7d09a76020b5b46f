package pemfile

import (
	"bytes"
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

var (
	// ErrEmpty means that the file has no content.
	ErrEmpty = errors.New("the file is empty")
	// ErrNoPEM means that nothing in the file is PEM or DER.
	ErrNoPEM = errors.New("neither PEM nor DER: a PEM file has a line such as -----BEGIN CERTIFICATE-----")
	// ErrDamaged means that a block begins, but cannot be decoded.
	ErrDamaged = errors.New("damaged or cut off: copy the file again, with its dashes and line breaks unchanged")
	// ErrNoCertificate means that no block of the file is a certificate.
	ErrNoCertificate = errors.New("no certificate found in PEM or DER format")
)

// Types of blocks.
const (
	Certificate = "CERTIFICATE"
	Key         = "PRIVATE KEY" // PKCS#8
)

// beginLine also matches with other dashes or in quotes, so that such a block is reported instead of skipped.
// A # disables a block on purpose.
var beginLine = lazy.Regexp(`(?m)^[^\w#\n]*[\p{Pd}\x{FFFD}]BEGIN `)

// Blocks returns every block of a file, in order. DER becomes one block, and a PKCS#7 archive one for each
// of its certificates. If some blocks cannot be read, it returns the others, and an error that wraps
// ErrDamaged and names the line. Errors never quote the content.
func Blocks(content []byte) ([]*pem.Block, error) {
	if blocks, err := fromDER(content); blocks != nil || err != nil {
		return blocks, err
	}

	// The text between blocks may have any encoding (RFC 7468, section 2), but one with NUL could hide a block.
	text := textfile.Tidy(textfile.Unchecked(content))
	switch {
	case strings.Contains(text, "\x00"):
		return nil, textfile.ErrNUL
	case strings.TrimSpace(text) == "":
		return nil, ErrEmpty
	}
	return fromPEM([]byte(text))
}

// fromPEM decodes the text of each BEGIN line separately, because pem.Decode skips a damaged block.
func fromPEM(text []byte) (blocks []*pem.Block, damaged error) {
	begins := beginLine().FindAllIndex(text, -1)
	if begins == nil {
		return nil, ErrNoPEM
	}

	for i, begin := range begins {
		end := len(text)
		if i+1 < len(begins) {
			end = begins[i+1][0]
		}

		switch block, _ := pem.Decode(text[begin[0]:end]); {
		case block == nil:
			line := 1 + bytes.Count(text[:begin[0]], []byte("\n"))
			damaged = cmp.Or(damaged, fmt.Errorf("the block at line %d is %w", line, ErrDamaged))
		case isArchive(block.Bytes): // of any type, because Windows labels an archive CERTIFICATE
			certs, err := fromArchive(block.Bytes)
			if err != nil {
				return nil, err
			}
			blocks = append(blocks, certs...)
		default:
			blocks = append(blocks, block)
		}
	}
	return blocks, damaged
}

// Text returns the blocks of a file as PEM text that Go's parsers read. It fails if any block is damaged.
func Text(content []byte) ([]byte, error) {
	blocks, err := Blocks(content)
	if err != nil {
		return nil, err
	}

	var text []byte
	for _, b := range blocks {
		text = append(text, pem.EncodeToMemory(b)...)
	}
	return text, nil
}

// RejectSecret returns an error for a cluster secret. That file contains a CA certificate and a key, so
// a parser would accept it in place of either.
func RejectSecret(content []byte) error {
	if strings.Contains(textfile.Unchecked(content), "-----BEGIN CONCLAVE CLUSTER SECRET") {
		return errors.New("the file is a cluster secret, which is only for --cluster-secret-file: use the files created by `conclave cert issue`")
	}
	return nil
}

// First returns the first block whose type ends in one of the given words, as PEM text. It
// finds, for example, the key in a file that also has parameters or a certificate.
func First(content []byte, types ...string) ([]byte, error) {
	blocks, err := Blocks(content)
	if err != nil {
		return nil, err
	}

	for _, b := range blocks {
		if slices.ContainsFunc(types, func(t string) bool { return strings.HasSuffix(b.Type, t) }) {
			return pem.EncodeToMemory(b), nil
		}
	}
	return nil, fmt.Errorf("no %s in it", strings.ToLower(strings.Join(types, " or ")))
}
