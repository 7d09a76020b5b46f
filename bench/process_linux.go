package main

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// dieWithParent starts a child in its own process group, so that a terminal's Ctrl-C only
// reaches the bench and servers stop in order. The kernel kills the child if the bench dies
// without stopping it.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// uncache takes a file's pages out of the page cache, unless they are dirty or a process has them mapped.
func uncache(file *os.File) error { return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) }
