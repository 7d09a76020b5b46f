package readahead

import (
	"os"
	"syscall"
	"unsafe"
)

func willNeed(from, size uintptr) {
	_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, from, size, syscall.MADV_WILLNEED) // a hint
}

// inCore is Cached for at most one request.
func inCore(from, size uintptr) bool {
	var states [requestSize / (4 << 10)]byte // no system has smaller pages
	if _, _, errno := syscall.Syscall(syscall.SYS_MINCORE, from, size, uintptr(unsafe.Pointer(&states))); errno != 0 {
		return true
	}
	for _, state := range states[:(int(size)-1)/os.Getpagesize()+1] {
		if state&1 == 0 {
			return false
		}
	}
	return true
}
