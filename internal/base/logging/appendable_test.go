package logging

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var openers = map[string]func(name string) (io.Closer, error){
	"log":         func(name string) (io.Closer, error) { return Open([]string{name}, nil) },
	"rotated log": func(name string) (io.Closer, error) { return Open([]string{name}, &Rotation{}) },
	"audit log":   func(name string) (io.Closer, error) { return OpenFile(name, Rotation{}) },
}

func TestOpen_neverAppendsToDatabaseOrKey(t *testing.T) {
	zeros := strings.Repeat("\x00", 16)
	for content, want := range map[string]string{
		zeros + "\xed\xda\x0c\xed":                  "the file is a snapshot or database",
		"\x1f\x8b\x08\x00":                          "the file is compressed or encrypted",
		"age-encryption.org/v1\n":                   "the file is compressed or encrypted",
		"-----BEGIN CONCLAVE CLUSTER SECRET-----\n": "the file is a key",
		"\ufeff# host key\r\nAGE-SECRET-KEY-1\r\n":  "the file is a key",

		// These are logs.
		"{\"level\":\"info\"}\n":                 "",
		"ETCD_NAME=m1\n":                         "",
		zeros + zeros + "{\"level\":\"info\"}\n": "",
		"M\xfcller started the member\n":         "",
	} {
		for kind, open := range openers {
			name := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}

			f, err := open(name)
			if err == nil {
				err = f.Close()
			}
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("%q as the %s: %v, want %q", content, kind, err, want)
			}
		}
	}
}
