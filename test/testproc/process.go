package testproc

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Process is a program that runs in its own process group.
type Process struct {
	Cmd *exec.Cmd
	Log string // the file that both output streams are appended to
	Err error  // the result of Cmd.Wait, once the process has exited

	offset int64 // where the output of this process begins in Log
	exited chan struct{}
}

// Start starts cmd, and appends its output to the file log. The kernel kills the process if the
// caller dies.
func Start(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	info, err := out.Stat()
	if err != nil {
		return nil, err
	}

	cmd.Stdout = out
	cmd.Stderr = out
	cmd.SysProcAttr = DieWithParent()
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p := &Process{Cmd: cmd, Log: log, offset: info.Size(), exited: make(chan struct{})}
	go func() {
		p.Err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// Environ returns this process's environment without the variables that configure conclave or etcd.
// A client in it has no saved contexts, and can save none.
func Environ() []string {
	var env []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		configures := strings.HasPrefix(name, "CONCLAVE_") || strings.HasPrefix(name, "ETCD")
		if !configures && name != "NOTIFY_SOCKET" && name != "GOGC" { // GOGC turns off the member's own pacing
			env = append(env, kv)
		}
	}
	return append(env, "XDG_CONFIG_HOME="+os.DevNull)
}

// Exited is closed when the process has exited. Cmd.ProcessState is valid from then on.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has not exited. It is false for a nil Process.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Pid returns the process ID, which is also that of the process group.
func (p *Process) Pid() int { return p.Cmd.Process.Pid }

// Signal sends a signal to the process.
func (p *Process) Signal(sig syscall.Signal) error { return p.Cmd.Process.Signal(sig) }

// Kill kills the process group, and waits for the process. It does nothing for a nil Process.
func (p *Process) Kill() { KillAll(p) }

// KillAll kills several process groups at the same time, and waits for the processes.
func KillAll(all ...*Process) {
	for _, p := range all {
		if p.Running() {
			_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // fails only if it has just exited
		}
	}
	for _, p := range all {
		if p != nil {
			<-p.exited
		}
	}
}

// ExitsWithin waits for the process to exit, and reports whether it did so in time.
func (p *Process) ExitsWithin(timeout time.Duration) bool {
	if p.Running() {
		select {
		case <-p.exited:
		case <-time.After(timeout):
		}
	}
	return !p.Running()
}

// Stop sends SIGTERM and waits. After the grace period it kills the process, and returns an error.
func (p *Process) Stop(grace time.Duration) error {
	defer p.Kill()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if !p.ExitsWithin(grace) {
		return fmt.Errorf("the process is still running %v after SIGTERM", grace)
	}
	return nil
}

// Pause sends SIGSTOP, and waits until no thread of the process runs. SIGCONT resumes it.
func (p *Process) Pause() error {
	_ = p.Signal(syscall.SIGSTOP) // fails only if it has exited, and then no thread runs
	return Poll(time.Minute, func() error {
		if p.Running() && !p.Paused() {
			return errors.New("a thread still runs after SIGSTOP")
		}
		return nil
	})
}

// Paused reports whether the process exists and a signal has stopped all of its threads.
func (p *Process) Paused() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Pid())) // the pattern is valid
	for _, thread := range threads {
		if stat, err := os.ReadFile(thread); err == nil && !bytes.Contains(stat, []byte(") T ")) {
			return false
		}
	}
	return len(threads) > 0
}

// Poll calls try until it succeeds. After the timeout, it returns the last error.
func Poll(timeout time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)
	for pause := 20 * time.Millisecond; ; pause = min(pause*3/2, 300*time.Millisecond) {
		late := time.Now().After(deadline) // a stall of the machine must not use up the last attempt
		if err := try(); err == nil || late {
			return err
		}
		time.Sleep(pause)
	}
}

// Output returns what the process has written so far. It is empty for a nil Process.
func (p *Process) Output() string {
	if p == nil {
		return ""
	}
	text, err := os.ReadFile(p.Log)
	if err != nil || int64(len(text)) < p.offset {
		return fmt.Sprint(err)
	}
	return string(text[p.offset:])
}

// Tail returns the last lines of a text, and shortens long ones.
func Tail(text string, lines int) string {
	all := strings.Split(strings.TrimSpace(text), "\n")
	all = all[max(0, len(all)-lines):]
	for i, line := range all {
		all[i] = line[:min(len(line), 400)]
	}
	return strings.Join(all, "\n")
}
