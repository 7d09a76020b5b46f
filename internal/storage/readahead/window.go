package readahead

import "unsafe"

// Sizes in bytes, all powers of two.
const (
	minWindow = 32 << 10 // of a Window
	maxWindow = 1 << 20
	// requestSize is how much the kernel is asked for at a time. With its default settings Linux may leave
	// out the rest of a longer request.
	requestSize = 128 << 10
)

// A Window follows one reader. It grows while the reader continues in the file, forwards or backwards,
// and shrinks when the reader jumps. So scattered records cause few wasted reads. At its
// largest, the kernel reads the next one while the reader is in this one. The zero value is ready for use.
type Window struct {
	from, size uintptr
	next       uintptr // beginning of a largest window that was asked for in advance
}

// Reach reports that the reader has reached b. Memory that is not a mapped file does no harm.
func (w *Window) Reach(b []byte) {
	if len(b) == 0 {
		return
	}
	first := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	w.reach(first, first+uintptr(len(b)), willNeed)
}

func (w *Window) reach(first, end uintptr, read func(from, size uintptr)) {
	for at := first; at < end; at = w.from + w.size {
		if at-w.from < w.size { // inside the window; an address below it wraps around
			continue
		}

		previous := *w
		// near: in the window-sized range just before or just after the window.
		if near := at+w.size-w.from < 3*w.size; near {
			w.size = min(2*w.size, maxWindow)
		} else {
			w.size = max(w.size/4, minWindow)
		}
		w.from = at &^ (w.size - 1)
		if w.from != w.next {
			w.prefetch(w.from, read)
		}

		// At full size, also request the next window in the reader's direction.
		w.next = 0
		if previous.size == maxWindow && w.size == maxWindow {
			w.next = w.from + maxWindow
			if w.from < previous.from {
				w.next = w.from - maxWindow
			}
			w.prefetch(w.next, read)
		}
	}
}

// prefetch tells the kernel to read a window that begins at from.
func (w *Window) prefetch(from uintptr, read func(from, size uintptr)) {
	for part := uintptr(0); part < w.size; part += requestSize {
		read(from+part, min(w.size, requestSize))
	}
}
