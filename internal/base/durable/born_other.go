//go:build !linux

package durable

import "os"

// born returns 0: creation times are only read on Linux.
func born(*os.File) int64 { return 0 }
