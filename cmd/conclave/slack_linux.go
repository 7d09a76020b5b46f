package main

import (
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// The timer slack is how much later than requested Linux may end a thread's sleep. Each sync of the log wakes
// the monitor thread of Go's scheduler, which then polls with sleeps of 20 µs. With the default slack, that
// is a tenth of the CPU time at moderate write rates.
//
// Go's timers are only accurate to a millisecond, so elections and leases do not notice timerSlack, and no
// timer fires early. It must stay small, because the monitor also frees processors that are blocked in a
// system call. Commands that the server runs inherit it.
const (
	defaultSlack = 50 * time.Microsecond
	timerSlack   = 250 * time.Microsecond
)

// raiseTimerSlack sets the timer slack of all threads, if it can. It keeps a value that the operator has
// set. It also does nothing with a single processor, which each sync blocks until the monitor frees it.
func raiseTimerSlack() {
	current, _, errno := syscall.Syscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
	if errno != 0 || time.Duration(current) != defaultSlack || runtime.GOMAXPROCS(0) == 1 {
		return
	}

	_, _, errno = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	if errno != syscall.ENOTSUP {
		return
	}

	// Unlike the releases, this binary uses cgo. It can reach other threads only with CAP_SYS_NICE.
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range slices.Backward(threads) {
		if os.WriteFile("/proc/"+thread.Name()+"/timerslack_ns", []byte(strconv.Itoa(int(timerSlack))), 0) != nil {
			return
		}
	}
}
