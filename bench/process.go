package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/test/testproc"
)

// stopGrace is how long a server may take to stop before it is killed.
const stopGrace = 5 * time.Second

// process is one server process. If it exits unexpectedly, the whole run fails.
type process struct {
	*testproc.Process
	expected atomic.Bool
	ended    chan struct{} // closed after an unexpected exit was reported
}

// startProcess starts a server, and appends its output to the file log. It calls fail if the
// process exits unexpectedly.
func startProcess(name, log, binary string, args []string, fail context.CancelCauseFunc) (*process, error) {
	started, err := testproc.Start(exec.Command(binary, args...), log)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p := &process{Process: started, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		if <-p.Exited(); !p.expected.Load() {
			cause := cmp.Or(p.Err, errors.New("exit status 0"))
			fail(fmt.Errorf("%s exited unexpectedly (%w); its last lines:\n%s", name, cause, testproc.Tail(p.Output(), 5)))
		}
	}()
	return p, nil
}

// kill ends the process with SIGKILL and waits until it is gone.
func (p *process) kill() {
	p.expected.Store(true)
	p.Kill()
	<-p.ended
}

// stop asks the process to exit, kills it after stopGrace, and waits for it.
func (p *process) stop() {
	p.expected.Store(true)
	_ = p.Signal(syscall.SIGCONT) // the process may be paused; an error means that it has exited
	_ = p.Stop(stopGrace)         // it is gone in any case
	<-p.ended
}

// ticksPerSecond is USER_HZ, the unit of CPU times in /proc on every Linux platform that Go
// supports.
const ticksPerSecond = 100

// cpuSeconds returns the processor time that a process has used, user and system.
func cpuSeconds(pid int) (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	return parseStat(string(text))
}

// parseStat returns the sum of utime and stime, fields 14 and 15 of proc(5)'s stat. The command
// name, field 2, may contain spaces and parentheses.
func parseStat(stat string) (float64, error) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 13 {
		return 0, fmt.Errorf("read CPU time: unexpected stat line %q", stat)
	}
	var ticks uint64
	for _, f := range fields[11:13] {
		n, err := strconv.ParseUint(f, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("read CPU time: %w", err)
		}
		ticks += n
	}
	return float64(ticks) / ticksPerSecond, nil
}

// cpuOfAll returns the processor time of several processes together, in seconds.
func cpuOfAll(pids []int) (float64, error) {
	var sum float64
	for _, pid := range pids {
		s, err := cpuSeconds(pid)
		if err != nil {
			return 0, err
		}
		sum += s
	}
	return sum, nil
}
