package access

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestReadUnit_whatItRepairs(t *testing.T) {
	root := t.TempDir()
	install := func(path, text string) {
		path = filepath.Join(root, path)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	want := func(user string, repairs bool) {
		t.Helper()
		u := readUnit(root)
		data := u.managedDirectory("/var/lib/conclave/member") == "/var/lib/conclave"
		secret := u.chowns("/etc/conclave/cluster.secret")
		if u.user() != user || data != repairs || secret != repairs {
			t.Errorf("user %q, repairs the data %t and the secret %t", u.user(), data, secret)
		}
	}
	want("", false)

	packaged, err := os.ReadFile("../../../deploy/systemd/conclave.service")
	testkit.Must(t, err)
	install("usr/lib/systemd/system/conclave.service", string(packaged))
	want("conclave", true)

	install("etc/systemd/system/conclave.service", "[Service]\nUser = kv\n#StateDirectory=conclave\n")
	want("kv", false)

	install("etc/systemd/system/conclave.service.d/override.conf", "[Service]\nUser=\n")
	want("", false)
}
