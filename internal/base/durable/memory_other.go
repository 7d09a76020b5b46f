//go:build !linux

package durable

import (
	"errors"
	"os"
)

// MemoryFile fails, because only Linux has files in memory.
func MemoryFile(string, []byte) (*os.File, error) {
	return nil, errors.New("reading from a pipe requires Linux: pass a file")
}
