package readahead

import (
	"os"
	"unsafe"
)

// Request tells the kernel to read a part of a mapped file, and does not wait for it.
func Request(b []byte) {
	from, size := pagesOf(b)
	for part := uintptr(0); part < size; part += requestSize {
		willNeed(from+part, min(size-part, requestSize))
	}
}

// Cached reports whether a part of a mapped file is in the page cache. It examines the first 128 KiB. It
// reports true if the system does not tell.
func Cached(b []byte) bool {
	from, size := pagesOf(b)
	return size == 0 || inCore(from, min(size, requestSize))
}

// pagesOf returns the addresses of b, from the beginning of its first page on.
func pagesOf(b []byte) (from, size uintptr) {
	if len(b) == 0 {
		return 0, 0
	}
	first := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	from = first &^ uintptr(os.Getpagesize()-1)
	return from, first - from + uintptr(len(b))
}
