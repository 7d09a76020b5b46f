package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache takes a file's pages out of the page cache, unless they are dirty or a process has them mapped.
func uncache(file *os.File) error { return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) }
