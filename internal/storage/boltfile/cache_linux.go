package boltfile

import (
	"bytes"
	"os"
	"unsafe"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// Unmap removes the pages of a transaction's file from the resident memory of this process. They stay in the
// page cache, and are mapped again when they are read.
func Unmap(tx *bbolt.Tx) error {
	return os.NewSyscallError("madvise", unix.Madvise(mapping(tx.DB(), tx.Size()), unix.MADV_DONTNEED))
}

// Reload replaces the cached pages among the bytes [from, to) of a transaction's file by what the disk has, and returns how
// many bytes it has read. Other pages stay out of the cache, so that they displace nothing. It ignores errors: a page that is
// in use and cannot be read fails when it is verified. buf is scratch space, with room for all pages of the range.
func Reload(tx *bbolt.Tx, path string, from, to int64, buf []byte) (read int64) {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()

	mapped := mapping(tx.DB(), to)[from:]
	cached := cachedPages(mapped)
	advise(mapped, unix.MADV_DONTNEED) // the cache keeps mapped pages
	_ = unix.Fadvise(int(f.Fd()), from, to-from, unix.FADV_DONTNEED)
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) // or the kernel would read beyond each run

	pageSize := int64(os.Getpagesize())
	for first := 0; first < len(cached); first++ {
		end := first
		for end < len(cached) && cached[end]&1 != 0 {
			end++
		}

		if end > first {
			n, _ := f.ReadAt(buf[:int64(end-first)*pageSize], from+int64(first)*pageSize)
			read += int64(n)
		}
		first = end
	}
	return read
}

// cachedPages returns a byte for each page of a mapping, whose lowest bit says that it is in the page cache. If the kernel
// does not tell, all count as cached.
func cachedPages(mapped []byte) []byte {
	states := make([]byte, (len(mapped)+os.Getpagesize()-1)/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&states[0])))
	if errno != 0 {
		return bytes.Repeat([]byte{1}, len(states))
	}
	return states
}
