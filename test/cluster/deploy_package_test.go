//go:build interop

package cluster_test

import (
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

var (
	packages = flag.Bool("packages", false, "TestPackageRoot makes the packages and tries them on a clean Debian, which takes minutes")
	debian   = flag.String("debian", "", "directory with a clean Debian for TestPackageRoot; it makes one without")
)

// The package on clean hosts: with the secret and the unit three of them are a cluster over mutual TLS, the unit runs
// under a real systemd, and removing the package keeps the data.
func TestPackageRoot(t *testing.T) {
	if !*packages {
		t.Skip("takes minutes: run make interop T=packages")
	}
	needRoot(t)
	dir := t.TempDir()
	root, dist := *debian, filepath.Join(dir, "dist")
	program, err := filepath.Abs(filepath.Join("..", "..", "deploy", "release"))
	if err != nil {
		t.Fatal(err)
	}
	finish(t, launch(t, "release", dir, "env", "--chdir", program, "go", "run", ".", "-out", dist, "-targets", "linux/"+runtime.GOARCH))
	if root == "" {
		root = filepath.Join(dir, "debian")
		finish(t, launch(t, "debootstrap", dir, installed(t, "debootstrap"), "--variant=minbase", "--include=systemd,iproute2", "bookworm", root))
	}
	t.Run("threeHosts", func(t *testing.T) {
		self, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		l := newLAN(t, 3)
		finish(t, launch(t, "package", l.dir, "env", "HOSTS="+l.dir, "SPACES="+l.prefix, "ROOT="+root, "PACKAGES="+dist, "SYSTEMCTL="+self,
			`ENTER=if [ -d "$0/root" ]; then exec chroot "$0/root" "$@"; fi; mount --bind `+filepath.Dir(conclave)+` /usr/local/bin && `+enter,
			"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
			"unshare", "--mount", "--pid", "--fork", "--kill-child", "bash", "-c", "cd "+scripts(t)+" && . ./package.sh"))
	})
	t.Run("systemd", func(t *testing.T) {
		if runtime.GOARCH != "amd64" {
			t.Skip("the virtual machine is one of amd64")
		}
		vm := launch(t, "vm", dir, "env", "ROOT="+root, "PACKAGES="+dist, "WORK="+t.TempDir(), filepath.Join(scripts(t), "..", "vm", "boot.sh"))
		finish(t, vm)
		if !strings.Contains(vm.Output(), "GUEST PASSED") {
			t.Error("the guest did not come to its end")
		}
	})
}

// finish waits for a program that may take minutes, and must succeed.
func finish(t *testing.T, p *process) {
	t.Helper()
	if code := p.AwaitExit(15 * time.Minute); code != 0 {
		t.Fatalf("%s: exit code %d", p.Name, code)
	}
}
