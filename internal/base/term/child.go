package term

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// killGrace is the time between SIGTERM and SIGKILL.
const killGrace = 5 * time.Second

// exitSignaled plus the signal number is a shell's exit code for a killed command.
const exitSignaled = 128

// ErrKilled means that Run terminated the command because abort was closed.
var ErrKilled = errors.New("command terminated")

type child struct {
	cmd    *exec.Cmd
	exited chan error
	tty    *terminal // handed over to it; may be nil
}

// Command is a child process to run in the foreground.
type Command struct {
	Argv           []string
	Env            []string // in addition to the environment of this process
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Run runs the command until it exits, and forwards signals to it. If abort is closed first, it
// terminates the command and returns ErrKilled.
func (c Command) Run(signals <-chan os.Signal, abort <-chan struct{}) error {
	ch, err := c.start()
	if err != nil {
		return err
	}
	return ch.wait(signals, abort)
}

// ExitCode returns the exit code that a shell would report for an error of Run, and false if the
// error is not an exit status.
func ExitCode(err error) (code int, ok bool) {
	exited, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return 0, false
	}
	if status, ok := exited.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return exitSignaled + int(status.Signal()), true
	}
	return exited.ExitCode(), true
}

// start starts the command in its own process group, so that signals also reach its children. If
// this process is in the foreground, that group gets the terminal. The command inherits standard
// input, unless that is a terminal that it does not get.
func (c Command) start() (*child, error) {
	cmd := exec.Command(c.Argv[0], c.Argv[1:]...)
	cmd.Env = append(os.Environ(), c.Env...)
	tty := openTerminal()
	cmd.Stdin = inputForChild(c.Stdin, tty)
	cmd.Stdout = unwrap(c.Stdout)
	cmd.Stderr = unwrap(c.Stderr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	tty.handOver(cmd.SysProcAttr)

	if err := cmd.Start(); err != nil {
		tty.reclaim()
		return nil, err
	}

	ch := &child{cmd: cmd, exited: make(chan error, 1), tty: tty}
	go func() { ch.exited <- cmd.Wait() }()
	return ch, nil
}

func inputForChild(in io.Reader, tty *terminal) io.Reader {
	file, ok := in.(*os.File)
	if !ok {
		return nil
	}
	if tty != nil {
		return file
	}
	if info, err := file.Stat(); err != nil || info.Mode()&os.ModeCharDevice != 0 {
		return nil
	}
	return file
}

// wait implements Run for a started command.
func (ch *child) wait(signals <-chan os.Signal, abort <-chan struct{}) error {
	defer ch.tty.reclaim()
	changes, stopNotify := ch.tty.notifyChild()
	defer stopNotify()
	ch.tty.suspendWith(ch.cmd.Process.Pid) // it may have stopped already

	for {
		select {
		case <-changes:
			ch.tty.suspendWith(ch.cmd.Process.Pid)
		case err := <-ch.exited:
			return err
		case sig := <-signals:
			if number, ok := sig.(syscall.Signal); ok {
				ch.signal(number)
			}
		case <-abort:
			ch.kill()
			return ErrKilled
		}
	}
}

// kill terminates the command's process group.
func (ch *child) kill() {
	ch.signal(syscall.SIGTERM)
	select {
	case <-ch.exited: //nolint:errcheck // its status does not matter
	case <-time.After(killGrace):
		defer func() { <-ch.exited }() //nolint:errcheck // likewise
	}
	// The command's children may have survived it. The group ID is not reused while any of them
	// exists.
	ch.signal(syscall.SIGKILL)
}

func (ch *child) signal(sig syscall.Signal) {
	_ = syscall.Kill(-ch.cmd.Process.Pid, sig)             // it may have exited
	_ = syscall.Kill(-ch.cmd.Process.Pid, syscall.SIGCONT) // a stopped process would not handle the signal
}
