package renewal

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
)

// A part is one block of a PEM file, or the text between two. A renewal replaces some, and leaves the others byte
// for byte.
type part struct {
	text []byte
	kind string            // the type of a block; empty for text
	cert *x509.Certificate // nil unless it is a certificate that can be parsed
}

func (p part) isKey() bool { return strings.HasSuffix(p.kind, pemfile.Key) }

// isAny reports whether the part is one of some certificates.
func (p part) isAny(certs []*x509.Certificate) bool {
	return p.cert != nil && slices.ContainsFunc(certs, p.cert.Equal)
}

// split returns the parts of a file. One in another format, such as DER or UTF-16, is converted to PEM.
func split(content []byte) []part {
	parts := splitText(content)
	blocks, _ := pemfile.Blocks(content) // a damaged block stays as text
	if countBlocks(parts) >= len(blocks) {
		return parts
	}

	parts = nil
	for _, block := range blocks {
		parts = append(parts, splitText(pem.EncodeToMemory(block))...)
	}
	return parts
}

func splitText(text []byte) (parts []part) {
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			return append(parts, part{text: text})
		}

		end := len(text) - len(rest)
		begin := bytes.LastIndex(text[:end], []byte("-----BEGIN "))
		found := part{text: text[begin:end], kind: block.Type}
		if block.Type == pemfile.Certificate {
			found.cert, _ = x509.ParseCertificate(block.Bytes) // otherwise it is somebody else's
		}
		parts = append(parts, part{text: text[:begin]}, found)
		text = rest
	}
}

func countBlocks(parts []part) (n int) {
	for _, p := range parts {
		if p.kind != "" {
			n++
		}
	}
	return n
}

func certificatesOf(parts []part) (certs []*x509.Certificate) {
	for _, p := range parts {
		if p.cert != nil {
			certs = append(certs, p.cert)
		}
	}
	return certs
}

// replace puts text in place of the first part that is selected, and removes the other ones. If none is, it
// appends the text.
func replace(parts []part, selected func(part) bool, text []byte) []part {
	first := slices.IndexFunc(parts, selected)
	if first < 0 {
		first = len(parts)
	}
	rest := slices.DeleteFunc(slices.Clone(parts[first:]), selected)
	return slices.Concat(parts[:first], []part{{text: text}}, rest)
}

func join(parts []part) (content []byte) {
	for _, p := range parts {
		lacksNewline := len(content) > 0 && !bytes.HasSuffix(content, []byte("\n"))
		if lacksNewline && bytes.HasPrefix(p.text, []byte("-----BEGIN ")) {
			content = append(content, '\n')
		}
		content = append(content, p.text...)
	}
	return content
}
