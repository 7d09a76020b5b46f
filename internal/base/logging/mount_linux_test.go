package logging

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// mountEmpty mounts an empty file system, and returns how to unmount it.
func mountEmpty(t *testing.T, dir string) (unmount func()) {
	t.Helper()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		testkit.SkipHost(t, "cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) }) // it may be unmounted already
	return func() { testkit.Must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) }
}

func expectBare(t *testing.T, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("the bare mount point has %v: %v", entries, err)
	}
}

func TestFiles_resumeOnAShareWithoutTheirFile(t *testing.T) {
	for kind, open := range kindsOfLog {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			name := filepath.Join(dir, "log")
			unmount := mountEmpty(t, dir)
			f, descriptor := open(t, name)
			defer f.Close()

			testkit.Must(t, descriptor.Close())
			unmount()
			for range 2 {
				if n, err := f.Write([]byte("hidden\n")); n != 0 || err == nil || !strings.Contains(err.Error(), "mount it again") {
					t.Errorf("a write while the share was unmounted returned %d, %v", n, err)
				}
			}
			expectBare(t, dir)

			mountEmpty(t, dir)
			_, err := f.Write([]byte("after\n"))
			if got, _ := os.ReadFile(name); err != nil || string(got) != "after\n" {
				t.Errorf("after the mount, the file has %q: %v", got, err)
			}
		})
	}
}

// After a lazy unmount, the open file still works.
func TestFiles_createNothingInABareMountPoint(t *testing.T) {
	for kind, open := range kindsOfLog {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			unmount := mountEmpty(t, dir)
			f, _ := open(t, filepath.Join(dir, "log"))
			defer f.Close()

			unmount()
			_, err := f.Write([]byte("line\n"))
			testkit.Must(t, err)
			expectBare(t, dir)
		})
	}
}
