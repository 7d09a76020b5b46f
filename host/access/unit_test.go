package access

import (
	"fmt"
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

	packaged, err := os.ReadFile("../../deploy/systemd/conclave.service")
	testkit.Must(t, err)
	install("usr/lib/systemd/system/conclave.service", string(packaged))
	want("conclave", true)

	install("etc/systemd/system/conclave.service", "[Service]\nUser = kv\n#StateDirectory=conclave\n")
	want("kv", false)

	install("etc/systemd/system/conclave.service.d/override.conf", "[Service]\nUser=\n")
	want("", false)
}

func TestUser_awaitsOnlyWhatTheUnitCorrects(t *testing.T) {
	other := User{uid: os.Geteuid() + 1}
	owner := User{uid: os.Geteuid()}

	for name, c := range map[string]struct {
		user   User
		mode   os.FileMode
		chowns bool
		want   bool
	}{
		"copied by another user":   {other, 0o600, true, true},
		"not named in the unit":    {other, 0o600, false, false},
		"unreadable for any owner": {other, 0o200, true, false},
		"owned already":            {owner, 0o600, true, false},
	} {
		path := filepath.Join(t.TempDir(), "cluster.secret")
		testkit.Must(t, os.WriteFile(path, nil, c.mode))
		service := unit{"User": {nameOf(c.user.uid)}}
		if c.chowns {
			service["ExecStartPre"] = []string{"-+/bin/chown -f conclave: " + path}
		}

		if got := c.user.awaits(service, path); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCheckVisible(t *testing.T) {
	sandboxed := unit{"ProtectHome": {"yes"}, "PrivateTmp": {"yes"}}
	for _, tc := range []struct {
		service unit
		path    string
		hidden  bool
	}{
		{sandboxed, "/root/backup.db", true},
		{sandboxed, "/var/tmp/backups", true},
		{sandboxed, "/srv/backups", false},
		{sandboxed, "s3://backups/prod", false},
		{unit{"ProtectHome": {"yes", "read-only"}}, "/home/backups", false},
		{unit{"PrivateTmp": {"yes"}, "BindReadOnlyPaths": {"/tmp/backups"}}, "/tmp/backups", false},
		{unit{"ProtectHome": {"False"}}, "/home/backups", false},
		{nil, "/tmp/backups", false},
	} {
		if err := checkVisible(tc.service, tc.path); (err != nil) != tc.hidden {
			t.Errorf("%s with %v: %v", tc.path, tc.service, err)
		}
	}
}

func TestUnit_command(t *testing.T) {
	service := unit{}
	service.read("../../deploy/systemd/conclave.service")
	if got := fmt.Sprintf("%q", service.command()); got != `{"" ["/etc/conclave/conclave.env"]}` {
		t.Errorf("the packaged unit: %s", got)
	}

	dropIn := filepath.Join(t.TempDir(), "override.conf")
	testkit.Must(t, os.WriteFile(dropIn, []byte("[Service]\nExecStart=\nExecStart=conclave --name a\nEnvironmentFile=-/b.env\n"), 0o600))
	service.read(dropIn)
	if got := fmt.Sprintf("%q", service.command()); got != `{"--name a" ["/etc/conclave/conclave.env" "/b.env"]}` {
		t.Errorf("with a drop-in: %s", got)
	}
}
