package logging

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// accessWrite is W_OK of access(2).
const accessWrite = 2

// BlockSize is the unit in which most file systems allocate space.
const BlockSize = 4096

// CheckWritable returns why this process could not open or create a log file. It changes nothing.
func CheckWritable(name string) error {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = syscall.Access(filepath.Dir(name), accessWrite)
	case err != nil:
		return durable.Explain(err, filepath.Dir(name))
	case info.IsDir():
		err = syscall.EISDIR
	default:
		err = syscall.Access(name, accessWrite)
	}

	if err != nil {
		return durable.Explain(&fs.PathError{Op: "open", Path: name, Err: err}, filepath.Dir(name))
	}
	return nil
}

// CheckSpace returns an error if the disk of a log file is known to be too full for a line of this size.
func CheckSpace(name string, size int64) error {
	onDisk := filepath.Dir(name)
	var inLastBlock int64
	if info, err := os.Stat(name); err == nil {
		if !info.Mode().IsRegular() {
			return nil
		}
		onDisk = name
		inLastBlock = (BlockSize - info.Size()%BlockSize) % BlockSize
	}

	if free, err := durable.Free(onDisk); err == nil && free < size-inLastBlock {
		return durable.Explain(&fs.PathError{Op: "write", Path: name, Err: syscall.ENOSPC}, filepath.Dir(name))
	}
	return nil
}
