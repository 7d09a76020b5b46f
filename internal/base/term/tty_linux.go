package term

import (
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Width returns the number of columns of a terminal, or 0 if it is unknown.
func Width(w io.Writer) int {
	file, ok := unwrap(w).(*os.File)
	if !ok {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// stopGrace is how long conclave may take to suspend itself. If it is not suspended by then, no
// shell is there that could resume it.
const stopGrace = 100 * time.Millisecond

// terminal is the controlling terminal while conclave is in its foreground. It is handed over to a
// command, which can then read from it and receives keyboard signals.
type terminal struct {
	file *os.File
}

// openTerminal opens the controlling terminal. It returns nil if there is none, or if conclave
// runs in its background.
func openTerminal() *terminal {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	t := &terminal{file}
	if !t.isForeground() {
		_ = file.Close()
		return nil
	}
	return t
}

// isForeground reports whether conclave's process group has the foreground.
func (t *terminal) isForeground() bool {
	group, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// handOver makes a command's process group start in the foreground.
func (t *terminal) handOver(attr *syscall.SysProcAttr) {
	if t != nil {
		attr.Foreground = true
		attr.Ctty = int(t.file.Fd())
	}
}

// setForeground moves a process group to the foreground. It ignores SIGTTOU, which would stop
// conclave while it is in the background.
func (t *terminal) setForeground(group int) {
	signal.Ignore(syscall.SIGTTOU)
	defer signal.Reset(syscall.SIGTTOU)
	_ = unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, group) // the terminal may be gone
}

// notifyChild returns a channel that receives SIGCHLD until end is called.
func (t *terminal) notifyChild() (changes <-chan os.Signal, end func()) {
	if t == nil {
		return nil, func() {}
	}
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGCHLD)
	return c, func() { signal.Stop(c) }
}

// suspendWith suspends conclave when the command was suspended, such as by Ctrl-Z, so that the shell
// gets the terminal back. When conclave is resumed, it resumes the command.
func (t *terminal) suspendWith(pid int) {
	if t == nil {
		return
	}
	var info unix.Siginfo
	if err := unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOHANG, nil); err != nil || info.Signo == 0 {
		return
	}

	t.setForeground(unix.Getpgrp())
	resumed := make(chan os.Signal, 1)
	signal.Notify(resumed, syscall.SIGCONT)
	defer signal.Stop(resumed)
	_ = unix.Kill(0, unix.SIGTSTP) // the whole process group, as Ctrl-Z does
	select {
	case <-resumed:
	case <-time.After(stopGrace):
	}

	// The shell has put conclave in the foreground again, or in the background.
	if t.isForeground() {
		t.setForeground(pid)
	}
	_ = unix.Kill(-pid, unix.SIGCONT)
}

// reclaim moves conclave back to the foreground.
func (t *terminal) reclaim() {
	if t == nil {
		return
	}
	t.setForeground(unix.Getpgrp())
	_ = t.file.Close()
}
