//go:build !race

package tcpconn

import (
	"syscall"
	"unsafe"
)

func read(fd int, p []byte) (int, error)  { return rawSyscall(syscall.SYS_READ, fd, p) }
func write(fd int, p []byte) (int, error) { return rawSyscall(syscall.SYS_WRITE, fd, p) }

// rawSyscall makes a system call without telling the scheduler.
func rawSyscall(call uintptr, fd int, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
