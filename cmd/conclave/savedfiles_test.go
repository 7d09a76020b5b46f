package main

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func lineEnd(end string) func(string) string {
	return func(s string) string { return strings.ReplaceAll(s, "\n", end) }
}

// savedForms are what editors and mail programs do to a text.
var savedForms = map[string]func(string) string{
	"byte-order mark":    func(s string) string { return "\ufeff" + s },
	"UTF-16LE with CRLF": func(s string) string { return inUTF16(binary.LittleEndian, "\ufeff"+lineEnd("\r\n")(s)) },
	"UTF-16BE":           func(s string) string { return inUTF16(binary.BigEndian, "\ufeff"+s) },
	"CRLF":               lineEnd("\r\n"),
	"CR":                 lineEnd("\r"),
	"trailing blanks":    lineEnd(" \t\n"),
	"blank lines":        func(s string) string { return "\n  \n" + s + "\t\n\n  " },
	"no final line end":  func(s string) string { return strings.TrimSuffix(s, "\n") },
}

// Every kind of input file gives the same result in every form, and refuses a file of another kind.
// An error names a pasted character, or content that is not text.
func TestSavedFiles(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "repeats the same commands for many files")
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, err := w.Write(bytes.Repeat([]byte("text\n"), 100))
	testkit.Must(t, err)
	testkit.Must(t, w.Close())

	wrongKinds := map[string]string{
		"gzip-compressed":     zipped.String(),
		"encrypted with age":  string(pem.EncodeToMemory(&pem.Block{Type: "AGE ENCRYPTED FILE", Bytes: []byte("age-encryption.org/v1\n")})),
		"encrypted with salt": "Salted__\x01\x02\x83\x84",
		"rich text":           `{\rtf1\ansi text}`,
		"a snapshot":          strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed\x02\x00\x00\x00",
		"an environment file": "# etcd\nETCD_NAME=m1\nETCD_PASSWORD=hunter2\n",
		"a PEM certificate":   "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
	}

	for _, in := range inputFiles(t) {
		t.Run(in.name, func(t *testing.T) {
			read := func(content string) (string, error) { return in.read(t, writeTempFile(t, content)) }
			if in.text != "" {
				want, err := read(in.text)
				if err != nil || want == "" {
					t.Fatalf("unchanged: %q, %v", want, err)
				}
				for form, change := range savedForms {
					if have, err := read(change(in.text)); err != nil || have != want {
						t.Errorf("%s: got %q, %v; want %q", form, have, err, want)
					}
				}

				unmarked := inUTF16(binary.LittleEndian, in.text)
				if _, err := read(unmarked); err == nil || !strings.Contains(err.Error(), "UTF-16 without a byte-order mark") {
					t.Errorf("UTF-16 without a mark: %v", err)
				}
			}

			for kind, content := range wrongKinds {
				if kind == in.own {
					continue
				}
				if _, err := read(content); err == nil || strings.Contains(err.Error(), "hunter2") {
					t.Errorf("%s: %v", kind, err)
				}
			}

			if in.quotable != "" {
				if _, err := read(strings.Replace(in.text, in.quotable, "“"+in.quotable+"”", 1)); err == nil || !strings.Contains(err.Error(), "a curly quote") {
					t.Errorf("curly quotes: %v", err)
				}
			}
		})
	}
}

// Version 0.2.0 took every byte of a line for the passphrase. Its keys still open.
func TestSavedFiles_exactPassphrase(t *testing.T) {
	key := must(certificate.NewKey())(t)
	for _, phrase := range []string{"blank ", " \tindented", "\ufeffmarked", "“pässword”\u00a0", "\xef\xe0\xf0", "a\rb", " ", "\xff\xfea\x00b\x00", "a\x00b\x00"} {
		file := certificate.Passphrases(writeTempFile(t, phrase+"\r\n"))
		if _, err := file.ParseKey(encryptKey(t, key, phrase)); err != nil {
			t.Errorf("%q: %v", phrase, err)
		}
	}
}

// A new key is locked with every byte of the line, unless a byte-order mark declares the file to be text.
func TestSavedFiles_passphraseOfNewKey(t *testing.T) {
	key := must(certificate.NewKey())(t)
	phrases := map[string]string{"\ufeffmarked \r\n": "marked ", "\xff\xfea\x00b\x00\r\x00\n\x00": "ab"}
	for _, phrase := range []string{"blank ", " \tindented", "“pässword”\u00a0", "\xef\xe0\xf0", "a\rb", " ", "\xff\xfeodd", "a\x00b\x00"} {
		phrases[phrase+"\r\n"] = phrase
	}

	for content, phrase := range phrases {
		file := certificate.Passphrases(writeTempFile(t, content))
		block, _ := pem.Decode(must(file.EncodeKey(key))(t))
		if !decryptsWith(block, phrase) {
			t.Errorf("%q: a new key is locked with another passphrase than %q", content, phrase)
		}
	}
}

// Other tools, such as openssl, lock a key with the text of its passphrase, however the file is saved.
func TestSavedFiles_passphraseAsText(t *testing.T) {
	const phrase = "sésame ouvre"
	locked := encryptKey(t, must(certificate.NewKey())(t), phrase)
	for form, change := range savedForms {
		file := certificate.Passphrases(writeTempFile(t, change(phrase+"\n")))
		if _, err := file.ParseKey(locked); err != nil {
			t.Errorf("%s: %v", form, err)
		}
	}
}

// A host key opens although a comment is not valid text.
func TestSavedFiles_hostKeyWithDamagedComment(t *testing.T) {
	original := filepath.Join(t.TempDir(), "host.key")
	testkit.Must(t, must(vault.NewHostKey(original, time.Now()))(t).Distrust("domain", 7))
	for name, comment := range map[string]string{"Latin-1": "# M\xfcller\n", "zeroed by a crash": "#distr\x00\x00\x00"} {
		path := writeTempFile(t, string(must(os.ReadFile(original))(t))+comment)
		if n := must(vault.LoadHostKey(path))(t).Distrusted("domain"); n != 7 {
			t.Errorf("%s: generation %d", name, n)
		}
	}
}

// A host key file in another encoding keeps the records that a member appends, also after an
// interrupted write.
func TestSavedFiles_hostKeyKeepsRecords(t *testing.T) {
	original := filepath.Join(t.TempDir(), "host.key")
	must(vault.NewHostKey(original, time.Now()))(t)
	for form, change := range savedForms {
		for _, cut := range []int{0, 1} {
			content := change(string(must(os.ReadFile(original))(t)) + "#distrusted")
			path := writeTempFile(t, content[:len(content)-cut])
			testkit.Must(t, must(vault.LoadHostKey(path))(t).Distrust("domain", 7))
			if n := must(vault.LoadHostKey(path))(t).Distrusted("domain"); n != 7 {
				t.Errorf("%s, %d bytes cut: generation %d", form, cut, n)
			}
		}
	}
}

func writeTempFile(t *testing.T, content string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// must returns the result of a call that must succeed.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		testkit.Must(t, err)
		return value
	}
}
