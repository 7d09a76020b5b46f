package readahead

import (
	"os"
	"syscall"
	"testing"
)

// Fresh anonymous memory stands in for a file: the kernel has only the pages that were written.
func TestCached_everyPage(t *testing.T) {
	page := os.Getpagesize()
	b, err := syscall.Mmap(-1, 0, 4*page, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(b) }()
	b[0], b[page], b[3*page] = 1, 1, 1
	for span, want := range map[[2]int]bool{
		{0, 0}: true, {1, 2 * page}: true, {page + 1, 2*page + 1}: false, {3*page - 1, 4 * page}: false, {3 * page, 4 * page}: true,
	} {
		if got := Cached(b[span[0]:span[1]]); got != want {
			t.Errorf("bytes %v: %v", span, got)
		}
	}
}
