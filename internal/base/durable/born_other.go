//go:build !linux

package durable

import "os"

// birthTime returns 0: creation times are only read on Linux.
func birthTime(*os.File) int64 { return 0 }
