package durable

import "syscall"

// availableBytes uses Frsize, the unit of the block counts. Bsize is the preferred size of a transfer, which is
// much larger on virtiofs.
func availableBytes(s *syscall.Statfs_t) int64 {
	return int64(s.Bavail) * int64(s.Frsize) //nolint:unconvert // 32-bit systems have another type
}
