package boltfile

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

const (
	// UnmapInterval is how many bytes a RSSLimiter lets its reader map.
	UnmapInterval = 32 << 20
	// mapStep is the step in which bbolt's mapping of a large file grows, in bytes.
	mapStep = 1 << 30
)

// Map maps the first bytes of a file for reading. The caller passes the result to syscall.Munmap.
func Map(f *os.File, size int64) ([]byte, error) {
	data, err := syscall.Mmap(int(f.Fd()), 0, int(size), syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", f.Name(), err)
	}
	return data, nil
}

// mapping returns the first bytes of bbolt's mapping of a file. It is valid until the next commit.
func mapping(db *bbolt.DB, size int64) []byte {
	address := db.Info().Data
	return unsafe.Slice(*(**byte)(unsafe.Pointer(&address)), size)
}

// MappedSize returns how many bytes bbolt maps for a file of some size: a power of two up to 1 GiB,
// and whole steps of 1 GiB beyond that.
func MappedSize(size int64) int64 {
	for n := int64(1 << 15); n <= mapStep; n <<= 1 {
		if size <= n {
			return n
		}
	}
	return (size + mapStep - 1) / mapStep * mapStep
}

// advise passes a hint to the kernel. A failure only costs time or memory.
func advise(mapped []byte, advice int) { _ = unix.Madvise(mapped, advice) }

// A RSSLimiter bounds the resident memory of a process that reads a whole mapped file once. Unmapping
// gigabytes at the end instead would stall all threads of the process.
type RSSLimiter struct {
	Unmap func()
	bytes int
}

// NewRSSLimiter returns a RSSLimiter for reading the file of a transaction.
func NewRSSLimiter(tx *bbolt.Tx) *RSSLimiter {
	return &RSSLimiter{Unmap: func() { _ = Unmap(tx) }} // a failure only costs memory
}

// Read counts bytes that were read, and unmaps the pages after each UnmapInterval.
func (r *RSSLimiter) Read(bytes int) {
	if r.bytes += bytes; r.bytes >= UnmapInterval {
		r.bytes = 0
		r.Unmap()
	}
}
