package diagnosis

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/cmd/conclave/settings"
)

func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func settingsWith(t *testing.T, text string) *settings.Settings {
	t.Helper()
	s, err := settings.New([]settings.Given{{Name: "config-file", Value: fileWith(t, "data-dir: "+t.TempDir()+"\n"+text)}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyInstalled(t *testing.T) {
	for text, want := range map[string]bool{
		"cluster-secret-file: absent":             true,
		"cluster-secret-file: absent\nname: m1":   false,
		"cluster-secret-file: " + fileWith(t, ""): false,
		"": false,
	} {
		if got := onlyInstalled(settingsWith(t, text)); got != want {
			t.Errorf("%q: got %t", text, got)
		}
	}
}
