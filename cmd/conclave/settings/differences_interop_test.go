//go:build interop

package settings

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var withEtcd = flag.Bool("differences", false, "run etcd and conclave with each line of testdata/differences.txt")

// start runs a server until it is healthy or exits, and returns its client address.
func (d difference) start(t *testing.T, binary string) (server *testproc.Process, client string) {
	t.Helper()
	dir := testkit.SocketDir(t)
	client = testkit.Addr(t)
	writeCertificate(t, dir)
	flags, environ := d.input(t, dir, client, testkit.Addr(t))

	cmd := exec.Command(binary)
	cmd.Dir = dir
	cmd.Env = append(testproc.Environ(), environ...)
	for _, f := range flags {
		cmd.Args = append(cmd.Args, "--"+f.Name+"="+f.Value)
	}

	server, err := testproc.Start(cmd, filepath.Join(dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Kill)

	testkit.UntilNoError(t, time.Minute, binary+" is healthy or exits", func() error {
		if server.ExitsWithin(50 * time.Millisecond) {
			return nil
		}
		_, _, err := testproc.URLs{MetricsURL: "http://" + client}.Get("/health", time.Second)
		return err
	})
	return server, client
}

func TestDifferences_servers(t *testing.T) {
	if !*withEtcd {
		testkit.SkipForSuite(t, "etcd-settings", "starts two servers for each line")
	}

	for i, d := range readDifferences(t) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			etcd, _ := d.start(t, testproc.Tool(t, "etcd"))
			// etcd accepts a tiny or negative retention, but can then crash by compacting before it has started.
			crashed := strings.Contains(testproc.Tail(etcd.Output(), 3), "v3compactor.(*Periodic).Run")
			if !etcd.Running() && !crashed {
				t.Errorf("%q: etcd exits:\n%s", d.settings, testproc.Tail(etcd.Output(), 3))
			}
			etcd.Kill()

			conclave, _ := d.start(t, testproc.Binary(t))
			if conclave.Running() != (d.outcome == "starts") || !strings.Contains(conclave.Output(), d.message) {
				t.Errorf("%q: want: %s with %q, got:\n%s", d.settings, d.outcome, d.message, conclave.Output())
			}
		})
	}
}

func TestDifferences_clients(t *testing.T) {
	if !*withEtcd {
		testkit.SkipForSuite(t, "etcd-settings", "runs etcdctl")
	}
	_, addr := difference{}.start(t, testproc.Binary(t))
	for _, binary := range []string{testproc.Tool(t, "etcdctl"), testproc.Binary(t)} {
		for _, list := range []string{`"A"`, `"A","http://A"`, ",A", "A,", "A,,A", "A\nA"} {
			list = strings.ReplaceAll(list, "A", addr)
			testproc.Run(t, "", binary, "--endpoints="+list, "get", "k")
			testproc.Run(t, "", "env", "ETCDCTL_ENDPOINTS="+list, binary, "get", "k")
		}
		for _, timeout := range []string{"0", "-1s"} {
			testproc.Run(t, "", "env", "ETCDCTL_COMMAND_TIMEOUT="+timeout, binary, "--endpoints="+addr, "get", "k")
		}
	}
}
