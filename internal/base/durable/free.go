package durable

import "syscall"

// unlimited is the free space of a file system that reports no size, such as ramfs.
const unlimited = 1 << 50

// Free returns how many bytes this process can still write to the file system of a directory.
func Free(dir string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, err
	}
	if s.Blocks == 0 {
		return unlimited, nil
	}
	return availableBytes(&s), nil
}
