//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
)

// systemd verifies the units without warnings, with the binaries at their packaged paths.
func TestUnits_verified(t *testing.T) {
	root := t.TempDir()
	from := filepath.Join("..", "..", "deploy", "systemd")
	units := filepath.Join(root, "usr", "lib", "systemd", "system")
	if err := os.CopyFS(units, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "", "cp", filepath.Join(from, "..", "release", "scripts", "etcd-compat", "etcd.service"), units)

	targets, err := filepath.Glob("/usr/lib/systemd/system/*.target")
	if err != nil || len(targets) == 0 {
		t.Fatalf("no targets of systemd: %v", err)
	}
	mustRun(t, "", append([]string{"cp", "--target-directory=" + units}, targets...)...)

	for to, program := range map[string]string{
		"usr/bin/conclave": conclave, "usr/bin/etcd": "/bin/true", "usr/lib/conclave/backup": filepath.Join(from, "backup"),
	} {
		mustRun(t, "", "install", "-D", program, filepath.Join(root, to))
	}

	argv := []string{requireProgram(t, "systemd-analyze"), "verify", "--root=" + root}
	for _, pattern := range []string{"*.service", "*.timer"} {
		files, err := filepath.Glob(filepath.Join(units, pattern))
		if err != nil || len(files) == 0 {
			t.Fatalf("no %s: %v", pattern, err)
		}
		for _, f := range files {
			argv = append(argv, filepath.Base(f))
		}
	}

	if out := mustRun(t, "", argv...); out != "" {
		t.Error(out)
	}
}
