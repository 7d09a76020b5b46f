//go:build interop

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// etcd's walkthrough of users and roles works on a cluster that begins closed.
func TestClosed_etcdctlSetsUpRoot(t *testing.T) {
	t.Parallel()
	g := start(t, 1, true)
	m := g.Members[0]

	as := func(name, command string) (string, error) {
		dir := filepath.Join(g.Dir, name)
		etcdctl := []string{
			toolPath(t, "etcdctl"), "--endpoints", m.ClientURL(), "--cacert", filepath.Join(dir, "ca.pem"),
			"--cert", filepath.Join(dir, name+".pem"), "--key", filepath.Join(dir, name+"-key.pem"),
		}
		return testproc.Try(g.Dir, "", append(etcdctl, strings.Fields(command)...)...)
	}
	for _, name := range []string{"root", "nobody"} {
		mustRun(t, g.Dir, conclave, "cert", "issue", name, "--cluster-secret-file", g.Secret, "--data-dir", m.DataDir, "--out", name)
	}

	for _, step := range []struct{ certificate, command, wantError string }{
		{"nobody", "user add root:guessed", "user name not found"},
		{"root", "role add root", ""},
		{"root", "role get root", ""},
		{"root", "user add root:secret", ""},
		{"root", "user grant-role root root", ""},
		{"root", "user get root", ""},
		{"root", "role add role0", ""},
		{"root", "role grant-permission role0 readwrite foo", ""},
		{"root", "user add user0:123", ""},
		{"root", "user grant-role user0 role0", ""},
		{"root", "auth enable", ""},
		{"root", "user list", ""},
		{"nobody", "--user=user0:123 put foo bar", ""},
		{"nobody", "get foo", "permission denied"},
		{"nobody", "--user=user0:123 get foo1", "permission denied"},
		{"nobody", "--user=root:secret get foo1", ""},
	} {
		out, err := as(step.certificate, step.command)
		if (err != nil) != (step.wantError != "") || !strings.Contains(out, step.wantError) {
			t.Fatalf("etcdctl %s, with the certificate of %s: %v\n%s", step.command, step.certificate, err, out)
		}
	}
}
