//go:build interop

package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// etcdctl can use a certificate that was obtained with a join token.
func TestInterop_joinToken(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
	dir := t.TempDir()

	run := func(line string) string {
		t.Helper()
		args := words(strings.ReplaceAll(line, "DIR", dir))
		out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return string(out)
	}
	flagsFor := func(user string) string {
		return " --endpoints " + strings.Join(c.Endpoints(), ",") + " --cacert DIR/ca.pem --cert DIR/" + user + ".pem --key DIR/" + user + "-key.pem "
	}

	run("conclave cert issue --profile client --cn root --cluster-secret-file " + c.SecretFile + " --data-dir " + c.Members[0].Dir + " --out DIR")
	run("conclave" + flagsFor("root") + "join-token create --user alice --out DIR/alice.token")
	run("conclave cert request --join-token-file DIR/alice.token --out " + filepath.Join(dir, "alice"))

	etcdctl := realTool(t, "etcdctl") + strings.ReplaceAll(flagsFor("alice"), "DIR", dir+"/alice")
	run(etcdctl + "put k v")
	if got := run(etcdctl + "get k"); got != "k\nv\n" {
		t.Errorf("etcdctl read %q", got)
	}
	if got := run("conclave" + flagsFor("root") + "cert list"); !strings.Contains(got, "client, alice, ") || !strings.Contains(got, "root, join token ") {
		t.Errorf("cert list has\n%s", got)
	}
}
