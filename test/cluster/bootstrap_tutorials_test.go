//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Each script in testdata/tutorials forms a cluster in one of six ways that etcd tutorials describe. They must
// work with both clients, with no change except conclave in place of etcd.
func TestTutorialsRoot_scripts(t *testing.T) {
	t.Parallel()
	needRoot(t)

	tools := tutorialTools(t)
	for _, c := range []struct{ name, script, server string }{
		{"files", "files", "conclave"},
		{"environment", "environment", "conclave"},
		{"flags", "flags", "conclave"},
		{"discoveryKeys", "discovery_keys", "conclave"},
		{"discoveryService", "discovery_service", "conclave"},
		{"discoveryServiceForEtcd", "discovery_service", "etcd-3.4"},
		{"discoveryToken", "discovery_token", "conclave"},
		{"discoveryTokenForEtcd", "discovery_token", "etcd"},
		{"srv", "srv", "conclave"},
		{"ownDNS", "own_dns", "conclave"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			newLAN(t, 4).run(t, c.script, tools, "SERVER="+c.server)
		})
	}
}

// On a member's host, administration needs no flags, and no other command gets that access.
func TestLocalAdminRoot_scripts(t *testing.T) {
	t.Parallel()
	needRoot(t)
	for _, script := range []string{"local", "local_limits"} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			newLAN(t, 4).run(t, script, filepath.Dir(conclave))
		})
	}
}

// After the commonest mistakes, the first lines on a terminal name the cause.
func TestFirstScreen_namesTheCause(t *testing.T) {
	t.Parallel()
	needRoot(t)
	requireProgram(t, "script")
	newLAN(t, 2).run(t, "first_screen", filepath.Dir(conclave))
}

// run runs a script on the hosts. tools is the directory to use as /usr/local/bin, and may start with $0 for the
// host's working directory.
func (l *lan) run(t *testing.T, script, tools string, env ...string) {
	t.Helper()
	// The script is PID 1 of its namespace, so its servers are killed when it exits.
	argv := append([]string{
		"env", "HOSTS=" + l.dir, "SPACES=" + l.prefix, `ENTER=mount --bind "` + tools + `" /usr/local/bin && ` + enterHostScript,
		"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
	}, env...)
	p := launch(t, script, l.dir, append(argv, "unshare", "--pid", "--fork", "--kill-child", "bash", "-c", "cd "+scripts(t)+" && . ./"+script+".sh")...)
	if code := p.AwaitExit(3 * time.Minute); code != 0 {
		t.Errorf("exit code %d", code)
		for _, h := range append(l.hosts, l.hub) {
			if log, err := os.ReadFile(h.home + ".log"); err == nil {
				t.Logf("last output of %s:\n%s", h.name, tail(string(log), 10))
			}
		}
	}
}

func scripts(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join("testdata", "tutorials"))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// tutorialTools returns the /usr/local/bin of the tutorials' hosts.
func tutorialTools(t *testing.T) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, path := range map[string]string{
		"conclave": conclave, "etcd": toolPath(t, "etcd"), "etcdctl": toolPath(t, "etcdctl"), "etcd-3.4": debianEtcd(t), systemctl: self,
	} {
		if err := os.Symlink(path, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// debianEtcd is etcd 3.4, which finds its peers by a discovery URL.
func debianEtcd(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", "bin", "etcd-3.4", "etcd"))
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("%v; get it with: test/interop/debian-etcd.sh", err)
	}
	return path
}
