//go:build interop

package cluster_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	packages = flag.Bool("packages", false, "TestPackageRoot makes the packages and tries them on a clean Debian, which takes minutes")
	debian   = flag.String("debian", "", "directory with a clean Debian for TestPackageRoot; it makes one without")
)

// Installs the package on clean hosts. With the secret and the unit, three of them form a cluster over mutual TLS.
// The unit runs under a real systemd, and removing the package keeps the data.
func TestPackageRoot(t *testing.T) {
	if !*packages {
		testkit.SkipForSuite(t, "packages", "takes minutes")
	}
	needRoot(t)

	dir := t.TempDir()
	root := *debian
	dist := filepath.Join(dir, "dist")
	program, err := filepath.Abs(filepath.Join("..", "..", "deploy", "release"))
	if err != nil {
		t.Fatal(err)
	}

	awaitSuccess(t, launch(t, "release", dir, "env", "--chdir", program, "go", "run", ".", "-out", dist, "-targets", "linux/"+runtime.GOARCH))
	if root == "" {
		root = filepath.Join(dir, "debian")
		awaitSuccess(t, launch(t, "debootstrap", dir, requireProgram(t, "debootstrap"), "--variant=minbase", "--include=systemd,iproute2", "bookworm", root))
	}

	t.Run("threeHosts", func(t *testing.T) {
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		l := newLAN(t, 3)
		awaitSuccess(t, launch(t, "package", l.dir, "env", "HOSTS="+l.dir, "SPACES="+l.prefix, "ROOT="+root, "PACKAGES="+dist, "SYSTEMCTL="+self,
			`ENTER=if [ -d "$0/root" ]; then exec chroot "$0/root" "$@"; fi; mount --bind `+filepath.Dir(conclave)+` /usr/local/bin && `+enterHostScript,
			"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
			"unshare", "--mount", "--pid", "--fork", "--kill-child", "bash", "-c", "cd "+scripts(t)+" && . ./package.sh"))
	})

	t.Run("replacesEtcd", func(t *testing.T) { testReplacesEtcd(t, root, dist) })

	t.Run("systemd", func(t *testing.T) {
		if runtime.GOARCH != "amd64" {
			testkit.SkipHost(t, "the virtual machine is one of amd64")
		}
		vm := launch(t, "vm", dir, "env", "ROOT="+root, "PACKAGES="+dist, "WORK="+t.TempDir(), filepath.Join(scripts(t), "..", "vm", "boot.sh"))
		awaitSuccess(t, vm)
		if !strings.Contains(vm.Output(), "GUEST PASSED") {
			t.Error("the guest script did not finish")
		}
	})
}

// testReplacesEtcd installs conclave-etcd-compat over Debian's etcd-server, with apt and systemd. Each function
// case_NAME of etcd.sh is a subtest, with a container of its own.
func testReplacesEtcd(t *testing.T, root, dist string) {
	debs := t.TempDir()
	awaitSuccess(t, launch(t, "download", debs, "env", "--chdir", debs, "apt-get", "download", "etcd-server", "etcd-client", "adduser"))
	dir := filepath.Join(scripts(t), "..", "container")
	text, err := os.ReadFile(filepath.Join(dir, "etcd.sh"))
	cases := regexp.MustCompile(`(?m)^case_(\w+)\(`).FindAllStringSubmatch(string(text), -1)
	if len(cases) == 0 {
		t.Fatalf("etcd.sh has no cases: %v", err)
	}
	for _, c := range cases {
		t.Run(c[1], func(t *testing.T) {
			work := t.TempDir()
			awaitSuccess(t, launch(t, c[1], work, "env", "--chdir", dir, "ROOT="+root, "PACKAGES="+dist, "DEBS="+debs, "WORK="+work,
				"unshare", "--mount", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "bash", "etcd.sh", c[1]))
		})
	}
}

// awaitSuccess waits for a program that may take minutes, and must succeed.
func awaitSuccess(t *testing.T, p *process) {
	t.Helper()
	if code := p.AwaitExit(15 * time.Minute); code != 0 {
		t.Fatalf("%s: exit code %d", p.Name, code)
	}
}
