//go:build !linux

package durable

import "syscall"

func availableBytes(s *syscall.Statfs_t) int64 { return int64(s.Bavail) * int64(s.Bsize) }
