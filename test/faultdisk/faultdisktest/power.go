package faultdisktest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// Forgetful mounts a disk that can lose all writes that were not synced. top is the top of the
// repository.
func Forgetful(t *testing.T, top string) *faultdisk.Disk {
	t.Helper()
	if err := faultdisk.Available(); err != nil {
		testkit.SkipHost(t, "only a disk that forgets what was not synced shows this, and there can be none here: %v", err)
	}

	binary, err := faultdisk.Build(t.Context(), top, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	home := t.TempDir()
	disk, err := faultdisk.Start(binary, filepath.Join(home, "backing"), filepath.Join(home, "disk"), "-forget", "-strict-names")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	return disk
}

// LosePower discards the disk's unsynced writes.
func LosePower(t *testing.T, disk *faultdisk.Disk) {
	t.Helper()
	if _, err := disk.Do("crash", "all"); err != nil {
		t.Fatal(err)
	}
}

// ReplaceUnsynced does the steps of durable.WriteFile that happen before the directory is
// synced, as if the process were killed then.
func ReplaceUnsynced(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := durable.WriteFile(path+".new", b, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}
