package pemfile

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/textfile"
)

var (
	// ErrEmpty means that the file has no content.
	ErrEmpty = errors.New("the file is empty")
	// ErrNoPEM means that nothing in the file is PEM or DER.
	ErrNoPEM = errors.New("neither PEM nor DER: a PEM file has a line such as -----BEGIN CERTIFICATE-----")
	// ErrDamaged means that a block begins, but cannot be decoded.
	ErrDamaged = errors.New("damaged or cut off: copy the file again")
	// ErrNoCertificate means that no block of the file is a certificate.
	ErrNoCertificate = errors.New("no certificate found in PEM or DER format")
)

// Types of blocks.
const (
	Certificate = "CERTIFICATE"
	Key         = "PRIVATE KEY" // PKCS#8
)

var beginMarker = []byte("-----BEGIN ")

// Text returns a file's content as PEM text that Go's parsers read. DER becomes one
// block, a PKCS#7 archive one for each certificate in it. Errors are short phrases with a remedy; they never quote the content.
func Text(content []byte) ([]byte, error) {
	if len(bytes.TrimSpace(content)) == 0 {
		return nil, ErrEmpty
	}
	switch blocks, err := fromDER(content); {
	case err != nil:
		return nil, err
	case blocks != nil:
		return encode(blocks), nil
	}

	text := []byte(textfile.Text(content))
	if bytes.Contains(text, []byte(`-----\n`)) { // a value of JSON or of a shell variable
		text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte(`\r`), nil), []byte(`\n`), []byte("\n"))
	}
	text = []byte(textfile.Tidy(text))

	kindErr := textfile.WrongKind(content, textfile.PEM)
	switch {
	case len(beginOffsets(text)) > 0 && (kindErr == nil || !onlyEncrypted(text)):
		return unpack(cleanPreamble(text))
	case kindErr != nil:
		return nil, kindErr
	case bytes.Contains(text, []byte("BEGIN ")):
		return nil, errors.New("the dashes of its BEGIN line were changed: copy the file again, not through a word processor or a web page")
	case bytes.HasPrefix(text, []byte("MII")): // DER with a two-byte length, in base64
		return nil, errors.New("its BEGIN and END lines are missing, such as -----BEGIN CERTIFICATE----- and -----END CERTIFICATE-----: copy the file again with both")
	case isTruncatedDER(content):
		return nil, ErrDamaged
	}
	return nil, ErrNoPEM
}

// RejectSecret returns an error for a cluster secret. That file contains a CA certificate and a key, so
// a parser would accept it in place of either.
func RejectSecret(content []byte) error {
	if strings.Contains(textfile.Text(content), "-----BEGIN CONCLAVE CLUSTER SECRET") {
		return errors.New("the file is a cluster secret, which is only for --cluster-secret-file: use the files created by `conclave cert issue`")
	}
	return nil
}

// onlyEncrypted reports whether text is one block of age or GnuPG, which only looks like PEM.
func onlyEncrypted(text []byte) bool {
	return len(beginOffsets(text)) == 1 && (bytes.Contains(text, []byte("-----BEGIN AGE ")) || bytes.Contains(text, []byte("-----BEGIN PGP ")))
}

// cleanPreamble replaces control characters and invalid UTF-8 before the first block. Parsers ignore that
// part, but such bytes could make the text look like UTF-16 or DER when it is read again.
func cleanPreamble(text []byte) []byte {
	replace := func(r rune) rune {
		if r == utf8.RuneError || (unicode.IsControl(r) && r != '\n') {
			return '?'
		}
		return r
	}

	first := beginOffsets(text)[0]
	return slices.Concat(bytes.Map(replace, text[:first]), text[first:])
}

// unpack replaces each PKCS#7 archive with its certificates. It ignores the block type, because Windows labels
// such archives CERTIFICATE.
func unpack(text []byte) ([]byte, error) {
	offsets := append(beginOffsets(text), len(text))
	for i := len(offsets) - 2; i >= 0; i-- { // backward, so that a replacement does not shift the remaining offsets
		block, rest := pem.Decode(text[offsets[i]:offsets[i+1]])
		if block == nil || !isArchive(block.Bytes) {
			continue
		}
		certs, err := fromArchive(block.Bytes)
		if err != nil {
			return nil, err
		}
		text = slices.Concat(text[:offsets[i]], encode(certs), rest, text[offsets[i+1]:])
	}
	return text, nil
}

func encode(blocks []*pem.Block) []byte {
	var out bytes.Buffer
	for _, b := range blocks {
		_ = pem.Encode(&out, b) // a buffer does not fail
	}
	return out.Bytes()
}

// Blocks returns every block of a file, in order. If some cannot be read, it returns the
// others, and an error that wraps ErrDamaged and names the line.
func Blocks(content []byte) ([]*pem.Block, error) {
	text, err := Text(content)
	if err != nil {
		return nil, err
	}

	var blocks []*pem.Block
	offsets := append(beginOffsets(text), len(text))
	for i, from := range offsets[:len(offsets)-1] {
		block, _ := pem.Decode(text[from:offsets[i+1]])
		switch {
		case block != nil:
			blocks = append(blocks, block)
		case err == nil:
			err = fmt.Errorf("the block at line %d is %w", 1+bytes.Count(text[:from], []byte("\n")), ErrDamaged)
		}
	}
	return blocks, err
}

// First returns the first block whose type ends in one of the given words, as PEM text. It
// finds, for example, the key in a file that also has parameters or a certificate.
func First(content []byte, types ...string) ([]byte, error) {
	blocks, err := Blocks(content)
	for _, b := range blocks {
		if slices.ContainsFunc(types, func(t string) bool { return strings.HasSuffix(b.Type, t) }) {
			return pem.EncodeToMemory(b), nil
		}
	}
	if err == nil {
		err = fmt.Errorf("no %s in it", strings.ToLower(strings.Join(types, " or ")))
	}
	return nil, err
}

// beginOffsets returns the offsets of the BEGIN lines.
func beginOffsets(text []byte) (offsets []int) {
	offset := 0
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(line, beginMarker) {
			offsets = append(offsets, offset)
		}
		offset += len(line)
	}
	return offsets
}
