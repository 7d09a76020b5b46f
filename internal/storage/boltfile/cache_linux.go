package boltfile

import (
	"io"
	"os"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// Unmap removes the pages of a transaction's file from the resident memory of this process. They stay in the
// page cache, and are mapped again when they are read.
func Unmap(tx *bbolt.Tx) error {
	return os.NewSyscallError("madvise", unix.Madvise(mapping(tx.DB(), tx.Size()), unix.MADV_DONTNEED))
}

// Reload removes the bytes [from, to) of a transaction's file from the page cache, and reads them from the
// disk again. It ignores errors: a page that is in use and cannot be read fails when it is verified.
func Reload(tx *bbolt.Tx, path string, from, to int64) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	advise(mapping(tx.DB(), to)[from:], unix.MADV_DONTNEED) // the cache keeps mapped pages
	_ = unix.Fadvise(int(f.Fd()), from, to-from, unix.FADV_DONTNEED)
	_, _ = io.Copy(io.Discard, io.NewSectionReader(f, from, to-from))
}
