package probe

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// mountExt4 mounts a new file system. abort has the effect of a disk error.
func mountExt4(t *testing.T) (dir string, abort func()) {
	t.Helper()
	run := func(args ...string) {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			testkit.SkipHost(t, "needs root, ext4 and a loop device: %s: %v: %s", args[0], err, out)
		}
	}

	image := filepath.Join(t.TempDir(), "image")
	dir = t.TempDir()
	run("mkfs.ext4", "-q", image, "16M")
	run("mount", "-o", "loop,errors=remount-ro", image, dir)
	t.Cleanup(func() { testkit.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir, func() { run("mount", "-o", "remount,abort", dir) }
}

func TestSpaces_diskThatExt4HasTurnedReadOnly(t *testing.T) {
	disk, abort := mountExt4(t)
	running := datadir.At(filepath.Join(disk, "running"), "")
	stopped := datadir.At(filepath.Join(disk, "stopped"), filepath.Join(disk, "wal"))
	for _, path := range []string{durable.LockPath(running.Path), stopped.StatePath(), filepath.Join(stopped.WAL, "0.wal")} {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, nil, 0o600))
	}

	expect := func(want error) {
		t.Helper()
		spaces := (&Prober{dir: running}).Spaces()
		spaces = append(spaces, (&Prober{dir: stopped, cfg: config.Config{WalDir: stopped.WAL}}).Spaces()...)
		for _, s := range spaces {
			if !errors.Is(s.Err, want) {
				t.Errorf("--%s %s: got %v, want %v", s.Flag, s.Path, s.Err, want)
			}
		}
	}

	expect(nil)
	if _, err := os.Stat(durable.LockPath(stopped.Path)); err == nil {
		t.Error("the check has created a lock file")
	}

	abort()
	expect(syscall.EROFS)
}
