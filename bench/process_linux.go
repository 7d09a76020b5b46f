package main

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// uncache takes a file's pages out of the page cache, unless they are dirty or a process has them mapped.
func uncache(file *os.File) error { return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) }

// cpuSeconds returns the processor time that a process has used, user and system. It reads the clock
// that clock_getcpuclockid(3) returns, because /proc counts in ticks of 10 ms.
func cpuSeconds(pid int) (float64, error) {
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()).Seconds(), nil
}
