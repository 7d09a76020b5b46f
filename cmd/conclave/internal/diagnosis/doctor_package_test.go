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

func TestUseServiceCredentials(t *testing.T) {
	want := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "a=b", "AWS_REGION": "shell", "CONCLAVE_CERT": "shell"}
	for name := range want {
		t.Setenv(name, "shell")
	}
	path := fileWith(t, "AWS_ACCESS_KEY_ID=id\n AWS_SECRET_ACCESS_KEY = 'a=b'\r\n#AWS_REGION=x\nCONCLAVE_CERT=backup.pem")
	if err := useServiceCredentials(nil, settingsWith(t, "backup-to: s3://bucket"), path); err != nil {
		t.Fatal(err)
	}
	for name, value := range want {
		if got := os.Getenv(name); got != value {
			t.Errorf("%s = %q, want %q", name, got, value)
		}
	}
}
