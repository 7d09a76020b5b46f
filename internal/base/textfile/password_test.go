package textfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadPassword_isNeverEmpty(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for content, want := range map[string]string{
		"": "", "\n": "", "\r\n": "", "\n\n": "", "\nsecret": "",
		"\ufeff": "", "\xff\xfe\r\x00\n\x00": "", "\x00\x00\x00\x00": "",
		"secret\r\n": "secret", " a b \n": " a b ",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadPassword(path)
		if refused := err != nil; got != want || refused != (want == "") {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
}
