package testkit

import (
	"os"
	"testing"
)

// RunOnDisk runs a package whose tests need their temporary files on a real disk, for example because
// they examine the page cache. CI keeps TMPDIR in memory, and names a directory on a disk in DISK_TMPDIR.
func RunOnDisk(m *testing.M) int {
	if dir := os.Getenv("DISK_TMPDIR"); dir != "" {
		if err := os.Setenv("TMPDIR", dir); err != nil {
			panic(err)
		}
	}
	return m.Run()
}
