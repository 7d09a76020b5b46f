package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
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
	exitExpected atomic.Bool
	exited       chan struct{} // closed after an unexpected exit was reported
}

// startProcess starts a server, and appends its output to the file log. It calls fail if the
// process exits unexpectedly.
func startProcess(name, log, binary string, args []string, fail context.CancelCauseFunc) (*process, error) {
	cmd := exec.Command(binary, args...)
	cmd.Env = testproc.Environ() // without GOGC
	started, err := testproc.Start(cmd, log)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p := &process{Process: started, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		<-p.Exited()
		if !p.exitExpected.Load() {
			cause := cmp.Or(p.Err, errors.New("exit status 0"))
			fail(fmt.Errorf("%s exited unexpectedly (%w); its last lines:\n%s", name, cause, testproc.Tail(p.Output(), 5)))
		}
	}()
	return p, nil
}

// kill ends the process with SIGKILL and waits until it is gone.
func (p *process) kill() {
	p.exitExpected.Store(true)
	p.Kill()
	<-p.exited
}

// stop asks the process to exit, kills it after stopGrace, and waits for it.
func (p *process) stop() {
	p.exitExpected.Store(true)
	_ = p.Signal(syscall.SIGCONT) // the process may be paused; an error means that it has exited
	_ = p.Stop(stopGrace)         // it is gone in any case
	<-p.exited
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

// usedBy returns the processor time of several processes, and the bytes that they have written to disk.
func usedBy(pids []int) (used cost, err error) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		if err != nil {
			return used, err
		}
		var written float64
		if _, err := fmt.Sscan(valueOf(text, "write_bytes"), &written); err != nil {
			return used, fmt.Errorf("read write_bytes in /proc/%d/io: %w", pid, err)
		}
		used.written += written
	}
	seconds, err := cpuOfAll(pids)
	used.cpu = seconds * 1000
	return used, err
}
