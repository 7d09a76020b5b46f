package filetls_test

import (
	"bytes"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/filetls"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

// variants returns a PEM file in the encodings and layouts that occur in practice.
func variants(text []byte) map[string][]byte {
	utf16le := []byte{0xff, 0xfe}
	utf16be := []byte{0xfe, 0xff}
	for _, u := range utf16.Encode([]rune(string(text))) {
		utf16le = append(utf16le, byte(u), byte(u>>8))
		utf16be = append(utf16be, byte(u>>8), byte(u))
	}

	out := map[string][]byte{
		"plain":               text,
		"byte-order mark":     append([]byte("\xef\xbb\xbf"), text...),
		"UTF-16LE":            utf16le,
		"UTF-16BE":            utf16be,
		"lines of Windows":    bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")),
		"lines of an old Mac": bytes.ReplaceAll(text, []byte("\n"), []byte("\r")),
		"indented":            []byte("  " + strings.ReplaceAll(string(text), "\n", "\n  ")),
		"text before":         append([]byte("Certificate:\n    Data:\n        Version: 3 (0x2)\n"), text...),
		"no last line end":    bytes.TrimSpace(text),
	}

	if block, rest := pem.Decode(text); len(bytes.TrimSpace(rest)) == 0 {
		out["DER"] = block.Bytes
	}
	return out
}

func TestFileTLS_formsOfFiles(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	user := f.issue("alice", certificate.Request{Profile: certificate.ProfileClient})

	for _, name := range []string{"n1.pem", "n1-key.pem", "ca.pem"} {
		text, err := os.ReadFile(f.path(name))
		if err != nil {
			t.Fatal(err)
		}

		for form, content := range variants(text) {
			f.write(name, content)
			s, err := filetls.New(filetls.Options{Client: f.port("n1"), Log: zerolog.Nop()})
			if err != nil {
				t.Errorf("%s as %s: %v", name, form, err)
				continue
			}
			if h := pkitest.Shake(t, pkitest.Outsider(user), s.ClientServer()); h.ServerErr != nil {
				t.Errorf("%s as %s: %v", name, form, h.ServerErr)
			}

			files := filetls.ClientFiles{Cert: f.path("n1.pem"), Key: f.path("n1-key.pem"), CACert: f.path("ca.pem")}
			if _, err := files.Config(); err != nil {
				t.Errorf("%s as %s for a client: %v", name, form, err)
			}
		}
		f.write(name, text)
	}
}

func TestSecret_formsOfFiles(t *testing.T) {
	text, err := pkitest.NewSecret(t).Encode()
	if err != nil {
		t.Fatal(err)
	}
	for form, content := range variants(text) {
		if _, err := vault.ParseSecret(content); err != nil {
			t.Errorf("as %s: %v", form, err)
		}
	}
}

func TestFileTLS_remedies(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	read := func(name string) string {
		b, err := os.ReadFile(f.path(name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	cert := read("n1.pem")
	key := read("n1-key.pem")
	ca := read("ca.pem")
	locked := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte{1}})
	secret, err := pkitest.NewSecret(t).Encode()
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct{ file, content, want string }{
		"secret as CA":     {"ca.pem", string(secret), "the file is a cluster secret"},
		"secret as key":    {"n1-key.pem", string(secret), "the file is a cluster secret"},
		"secret as cert":   {"n1.pem", string(secret), "the file is a cluster secret"},
		"locked key":       {"n1-key.pem", string(locked), "--key-passphrase-file"},
		"CA first":         {"n1.pem", ca + cert, "number 2 in its file: put it first"},
		"curly dashes":     {"n1.pem", strings.ReplaceAll(cert, "-----", "–––––"), "dashes"},
		"lines as \\n":     {"n1.pem", strings.ReplaceAll(cert, "\n", `\n`), "line 1 is damaged"},
		"half a chain":     {"n1.pem", cert + ca[:len(ca)/2], "is damaged or cut off"},
		"half a bundle":    {"ca.pem", ca + ca[:len(ca)/2], "is damaged or cut off"},
		"half a key":       {"n1-key.pem", key[:len(key)/2], "line 1 is damaged or cut off"},
		"empty":            {"ca.pem", "\n", "the file is empty"},
		"no certificate":   {"ca.pem", key, "no certificate"},
		"a PKCS#12 header": {"ca.pem", "\x30\x05\x02\x01\x03\x30\x00", "openssl pkcs12 -in FILE"},
	} {
		t.Run(name, func(t *testing.T) {
			original := read(c.file)
			defer f.write(c.file, []byte(original))
			path := f.write(c.file, []byte(c.content))

			_, err := filetls.New(filetls.Options{Client: f.port("n1"), Log: zerolog.Nop()})
			pkitest.WantError(t, err, nil, path, c.want)
			if err != nil && strings.Contains(err.Error(), "\n") {
				t.Fatalf("more than a line: %v", err)
			}
		})
	}
}

// All certificates of a bundle are trusted, those after a damaged one too.
func TestFileTLS_bundle(t *testing.T) {
	f := newFiles(t)
	g := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	alice := f.issue("alice", certificate.Request{Profile: certificate.ProfileClient})
	bob := g.issue("bob", certificate.Request{Profile: certificate.ProfileClient})

	broken := pem.EncodeToMemory(&pem.Block{Type: pemfile.Certificate, Bytes: []byte{1}})
	f.write("ca.pem", bytes.Join([][]byte{certificate.EncodeCertificates(f.ca.Certificate()), broken, certificate.EncodeCertificates(g.ca.Certificate())}, nil))
	s := mustFileTLS(t, filetls.Options{Client: f.port("n1")})

	for _, user := range []string{"alice", "bob"} {
		cert := alice
		if user == "bob" {
			cert = bob
		}
		if h := pkitest.Shake(t, pkitest.Outsider(cert), s.ClientServer()); h.ServerErr != nil {
			t.Errorf("%s: %v", user, h.ServerErr)
		}
	}
}

// A key as `openssl ecparam -genkey` writes it has the curve's parameters first.
func TestFileTLS_parametersBeforeTheKey(t *testing.T) {
	f := newFiles(t)
	f.issue("n1", certificate.Request{Profile: certificate.ProfileServer, Hosts: []string{"127.0.0.1"}})
	key, err := os.ReadFile(f.path("n1-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := os.ReadFile(f.path("n1.pem"))
	if err != nil {
		t.Fatal(err)
	}

	parameters := pem.EncodeToMemory(&pem.Block{Type: "EC PARAMETERS", Bytes: []byte{6, 8, 42, 134, 72, 206, 61, 3, 1, 7}})
	both := bytes.Join([][]byte{parameters, cert, key}, nil)
	f.write("n1.pem", both)
	f.write("n1-key.pem", both)

	mustFileTLS(t, filetls.Options{Client: f.port("n1")})
	if _, err := certificate.ParseKey(both); err != nil {
		t.Fatal(err)
	}
}
