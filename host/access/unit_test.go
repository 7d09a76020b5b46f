package access

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// execLine returns a command as systemctl prints it.
func execLine(program, argv string) string {
	return "{ path=" + program + " ; argv[]=" + argv + " ; ignore_errors=no ; start_time=[n/a] ; stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }"
}

func TestParseUnits_whatTheUnitRepairs(t *testing.T) {
	units := parseUnits("Id=etcd.service\nLoadState=not-found\n\n" +
		"ExecStartPre=" + execLine("/bin/mkdir", "/bin/mkdir -p /etc/conclave/membership") + "\n" +
		"ExecStartPre=" + execLine("/bin/chown", "/bin/chown -f conclave: /etc/conclave/cluster.secret") + "\n" +
		"User=conclave\nStateDirectory=conclave conclave-backup\nBindPaths=\nLoadState=loaded\n")
	if len(units) != 1 {
		t.Fatalf("units: %v", units)
	}

	u := units[0]
	if u.value("User") != "conclave" || u.managedDirectory("/var/lib/conclave/member") != "/var/lib/conclave" {
		t.Errorf("the user or the state directory is missing: %v", u)
	}
	if !u.chowns("/etc/conclave/cluster.secret") || u.chowns("/etc/conclave/membership") {
		t.Errorf("wrong files change their owner: %v", u)
	}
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
		service := Unit{"User": {nameOf(c.user.uid)}}
		if c.chowns {
			service["ExecStartPre"] = []string{execLine("/bin/chown", "/bin/chown -f conclave: "+path)}
		}

		if got := c.user.awaits(service, path); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCheckVisible(t *testing.T) {
	sandboxed := Unit{"ProtectHome": {"yes"}, "PrivateTmp": {"yes"}}
	for _, tc := range []struct {
		service Unit
		path    string
		hidden  bool
	}{
		{sandboxed, "/root/backup.db", true},
		{sandboxed, "/var/tmp/backups", true},
		{sandboxed, "/srv/backups", false},
		{sandboxed, "s3://backups/prod", false},
		{Unit{"ProtectHome": {"read-only"}}, "/home/backups", false},
		{Unit{"PrivateTmp": {"yes"}, "BindReadOnlyPaths": {"/tmp/backups"}}, "/tmp/backups", false},
		{Unit{"ProtectHome": {"no"}}, "/home/backups", false},
		{nil, "/tmp/backups", false},
	} {
		if err := checkVisible(tc.service, tc.path); (err != nil) != tc.hidden {
			t.Errorf("%s with %v: %v", tc.path, tc.service, err)
		}
	}
}

// installPrograms makes searchPath a directory with a binary "conclave", a link to it, and another binary.
func installPrograms(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	old := searchPath
	t.Cleanup(func() { searchPath = old })
	searchPath = []string{dir}

	for name, content := range map[string]string{"conclave": "\x7fELF", "real-etcd": "\x7fELF", "conclave-start": "#!/bin/sh"} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	testkit.Must(t, os.Symlink("conclave", filepath.Join(dir, "link")))
	return dir
}

func TestPackagedService(t *testing.T) {
	dir := installPrograms(t)
	unit := func(id, state, program string, changes Unit) Unit {
		u := Unit{
			"Id": {id}, "FragmentPath": {"/lib/" + id}, "LoadState": {"loaded"}, "ActiveState": {"inactive"},
			"UnitFileState": {state}, "ExecStart": {execLine(program, program)},
		}
		maps.Copy(u, changes)
		return u
	}
	packaged := func(changes Unit) []Unit { return []Unit{unit(PackagedUnit, "enabled", "conclave", changes)} }
	beside := func(own string, other Unit) []Unit { return []Unit{unit(PackagedUnit, own, "conclave", nil), other} }

	for name, c := range map[string]struct {
		units   []Unit
		refusal string
	}{
		"no unit":           {nil, ""},
		"packaged":          {packaged(nil), ""},
		"absolute path":     {packaged(Unit{"ExecStart": {execLine(dir+"/conclave", dir+"/conclave")}}), ""},
		"other mounts":      {packaged(Unit{"BindPaths": {"/mnt:/backups:rbind -/data:/data:rbind"}}), ""},
		"mounted data":      {packaged(Unit{"BindPaths": {"/mnt:/data:rbind"}}), "may see another /data/m1"},
		"another root":      {packaged(Unit{"RootDirectory": {"/jail"}}), "may see another"},
		"flags":             {packaged(Unit{"ExecStart": {execLine("conclave", "conclave $FLAGS")}}), "own command line"},
		"wrapper":           {packaged(Unit{"ExecStart": {execLine("conclave-start", "conclave")}}), "another program"},
		"unknown format":    {packaged(Unit{"ExecStart": {"conclave"}}), "another program"},
		"masked":            {packaged(Unit{"LoadState": {"masked"}}), "not loaded (masked)"},
		"edited":            {packaged(Unit{"NeedDaemonReload": {"yes"}}), "daemon-reload"},
		"etcd itself":       {beside("disabled", unit(etcdUnit, "enabled", "real-etcd", nil)), ""},
		"unused etcd unit":  {beside("enabled", unit(etcdUnit, "disabled", "link", nil)), ""},
		"enabled etcd unit": {beside("enabled", unit(etcdUnit, "enabled", "link", nil)), "etcd.service runs conclave"},
		"running etcd unit": {beside("enabled", unit(etcdUnit, "disabled", "link", Unit{"ActiveState": {"active"}})), "etcd.service runs"},
		"neither enabled":   {beside("disabled", unit(etcdUnit, "disabled", "link", nil)), "etcd.service runs conclave"},
		"template":          {beside("disabled", unit("conclave@.service", "disabled", "conclave-start", nil)), "conclave@.service runs"},
	} {
		_, err := packagedService(c.units, []string{"", "/data/m1"})
		if (err != nil) != (c.refusal != "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: %v, want %q", name, err, c.refusal)
		}
	}

	if _, err := packagedService(packaged(nil), []string{"default.conclave"}); err == nil {
		t.Error("a relative path is accepted")
	}
}

// TestSystemd_restoreUsesTheUnitsDirectory checks the same files against systemd.
func TestReadEnvironmentFile_asSystemd(t *testing.T) {
	environ, err := ReadEnvironmentFile("testdata/forms.env")
	testkit.Must(t, err)
	want, err := os.ReadFile("testdata/forms.want")
	testkit.Must(t, err)

	var got strings.Builder
	for _, variable := range environ {
		got.WriteString(strings.ReplaceAll(variable, "\n", "|") + "\n")
	}
	if got.String() != string(want) {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
