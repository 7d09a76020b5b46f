package readahead

import "syscall"

func willNeed(from, size uintptr) {
	_, _, _ = syscall.Syscall(syscall.SYS_MADVISE, from, size, syscall.MADV_WILLNEED) // a hint
}
