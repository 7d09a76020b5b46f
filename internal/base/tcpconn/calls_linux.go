//go:build !race

package tcpconn

import (
	"syscall"
	"unsafe"
)

func read(fd int, p []byte) (int, error)  { return untold(syscall.SYS_READ, fd, p) }
func write(fd int, p []byte) (int, error) { return untold(syscall.SYS_WRITE, fd, p) }

// untold makes a system call without telling the scheduler.
func untold(call uintptr, fd int, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
