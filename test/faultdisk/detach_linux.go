package faultdisk

import "syscall"

// detach unmounts a file system even if it is busy.
func detach(path string) error { return syscall.Unmount(path, syscall.MNT_DETACH) }
