package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// kind is a kind of operation to which a fault can apply.
type kind int

const (
	kindWrite kind = iota // of contents: writes, truncations, allocations
	kindSync
	kindName // creating, removing, renaming, linking
	numKinds
)

// faults are the active faults. The release command clears them.
type faults struct {
	delays  [numKinds]time.Duration
	hangs   []fault
	fails   []fault
	stopAt  int64 // the operation with this count and all later changes hang; 0: never
	stopped bool  // that operation was reached
	space   *int64
}

// fault applies to operations of some kinds, below a path.
type fault struct {
	kinds      [numKinds]bool
	pathPrefix string        // "" means everything
	hard       bool          // hang: keep blocking even if the process is killed
	errno      syscall.Errno // fail: the error
	remaining  int           // fail: how many times; negative: always
}

func (f fault) matches(op operation) bool {
	pathMatches := f.pathPrefix == "" || op.path == f.pathPrefix || strings.HasPrefix(op.path, f.pathPrefix+"/")
	return f.kinds[op.kind] && pathMatches
}

// recordStart records that the n-th operation has started.
func (f *faults) recordStart(n int64) {
	if f.stopAt > 0 && n >= f.stopAt {
		f.stopped = true
	}
}

// hung reports whether an operation must hang, and whether it must do so even if its process is
// killed.
func (f *faults) hung(op operation) (hung, hard bool) {
	hung = f.stopped
	for _, h := range f.hangs {
		if h.matches(op) {
			hung = true
			hard = hard || h.hard
		}
	}
	return hung, hard
}

// failure returns the error with which the operation must fail, and counts it; 0 for none.
func (f *faults) failure(op operation) syscall.Errno {
	for i := range f.fails {
		if fail := &f.fails[i]; fail.remaining != 0 && fail.matches(op) {
			fail.remaining--
			return fail.errno
		}
	}
	return 0
}

// killPoll is the time between checks whether the process of a waiting operation was killed:
// the kernel reports that only once, and not always.
const killPoll = 20 * time.Millisecond

// waitWhileHung waits, without mu, while the operation must hang.
func (d *disk) waitWhileHung(op operation) syscall.Errno {
	for {
		if op.gen != d.gen {
			return errStaleMount
		}

		hung, hard := d.faults.hung(op)
		if !hung {
			return 0
		}
		if !hard && killed(op) {
			return syscall.EINTR
		}

		changed := d.changed
		gone := d.unmounted
		d.mu.Unlock()
		select {
		case <-changed:
		case <-gone:
		case <-time.After(killPoll):
		}
		d.mu.Lock()
	}
}

// delay waits, without mu, for the delay of this kind of operation.
func (d *disk) delay(op operation) syscall.Errno {
	if d.faults.delays[op.kind] <= 0 {
		return 0
	}
	timer := time.NewTimer(d.faults.delays[op.kind])
	gone := d.unmounted
	defer timer.Stop()
	d.mu.Unlock()
	defer d.mu.Lock()
	select {
	case <-timer.C:
		return 0
	case <-gone:
		return errStaleMount
	}
}

// killed reports whether SIGKILL is pending for the thread that made the request. That is so
// for every thread of a process that is killed or exits (proc(5), SigPnd).
func killed(op operation) bool {
	caller, ok := fuse.FromContext(op.ctx)
	if !ok {
		return false
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", caller.Pid))
	if err != nil {
		return true
	}
	for line := range strings.Lines(string(text)) {
		if mask, ok := strings.CutPrefix(line, "SigPnd:"); ok {
			pending, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
			return err == nil && pending&(1<<(uint(syscall.SIGKILL)-1)) != 0
		}
	}
	return false
}

// reserveSpace returns how many of n bytes at off may be written into a file of this size, and uses up
// the space by which it grows.
func (f *faults) reserveSpace(size, off, n int64) (int64, syscall.Errno) {
	grow := max(off+n-size, 0)
	if f.space == nil || grow == 0 {
		return n, 0
	}
	if grow > *f.space {
		n -= grow - *f.space
		grow = *f.space
	}
	if n <= 0 {
		return 0, syscall.ENOSPC
	}
	*f.space -= grow
	return n, 0
}

// freeSpace adds freed bytes to the available space.
func (f *faults) freeSpace(n int64) {
	if f.space != nil {
		*f.space += max(n, 0)
	}
}
