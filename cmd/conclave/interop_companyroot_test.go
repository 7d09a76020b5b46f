//go:build interop

package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// etcdctl and curl that trust only a company's root use a cluster whose CA is below it.
func TestInterop_companyRoot(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
	dir := t.TempDir()

	run := func(line string) string {
		t.Helper()
		cmd := exec.Command("sh", "-c", line)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
		return string(out)
	}

	rootFlags := " --endpoints " + strings.Join(c.Endpoints(), ",") + " --cert root.pem --key root-key.pem "
	run("openssl req -x509 -newkey rsa:2048 -nodes -keyout company-key.pem -out company.pem -days 7300 -subj /CN=company -addext keyUsage=critical,keyCertSign")
	run("conclave cert ca init --dir ca --csr")
	run("openssl x509 -req -in ca/ca.csr -CA company.pem -CAkey company-key.pem -CAcreateserial -days 3650 -copy_extensions copy -out signed.pem")
	run("conclave cert ca import --dir ca signed.pem company.pem")

	run("conclave cert issue --profile client --cn root --cluster-secret-file " + c.SecretFile + " --data-dir " + c.Members[0].Dir)
	run("conclave" + rootFlags + "--cacert ca.pem cert ca rotate --ca-dir ca")
	run("conclave" + rootFlags + "--cacert ca.pem cert renew root.pem --force")
	run("conclave" + rootFlags + "--cacert ca.pem cert ca retire --yes")

	etcdctl := realTool(t, "etcdctl") + rootFlags + "--cacert company.pem "
	run("timeout 60 sh -c 'until " + etcdctl + "endpoint health; do sleep 0.1; done'")
	run(etcdctl + "put k v")
	if got := run(etcdctl + "get k"); got != "k\nv\n" {
		t.Errorf("etcdctl read %q", got)
	}
	for _, u := range c.Endpoints() {
		if got := run("curl --silent --show-error --cacert company.pem --cert root.pem --key root-key.pem " + u + "/version"); !strings.Contains(got, "etcdserver") {
			t.Errorf("curl read %q", got)
		}
	}
}
