package durable

import (
	"syscall"
	"testing"
)

func TestFree_fileSystemWithoutSizeIsNotFull(t *testing.T) {
	if free, err := Free("/proc"); err != nil || free != unlimited {
		t.Errorf("got %d, %v, want %d", free, err, int64(unlimited))
	}
}

func TestAvailableBytes_ignoresTransferSize(t *testing.T) {
	virtiofs := &syscall.Statfs_t{Bavail: 10, Frsize: 4096, Bsize: 1 << 20}
	if got := availableBytes(virtiofs); got != 40960 {
		t.Errorf("got %d bytes, want 40960", got)
	}
}
