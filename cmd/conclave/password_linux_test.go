package main

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// ignoredAtStart has the signals that child processes would inherit as ignored. signal.Ignored cannot tell that later: it
// reports false once any test has run a command that handles the signal.
var ignoredAtStart = map[unix.Signal]bool{unix.SIGHUP: signal.Ignored(unix.SIGHUP), unix.SIGINT: signal.Ignored(unix.SIGINT)}

// A signal at the password prompt restores the terminal's echo, and then terminates the process as usual.
func TestAskSecret_signal(t *testing.T) {
	for _, sig := range []unix.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGQUIT} {
		t.Run(sig.String(), func(t *testing.T) {
			if ignoredAtStart[sig] {
				testkit.SkipHost(t, "the tests were started with %v ignored, as by nohup, and conclave keeps to that", sig)
			}

			_, terminal := openTerminal(t)
			cmd := startPasswordPrompt(t, terminal)
			if err := cmd.Process.Signal(sig); err != nil {
				t.Fatal(err)
			}
			_ = cmd.Wait() // only ProcessState matters

			if !echoEnabled(t, terminal) {
				t.Error("the terminal does not show what is typed")
			}
			// On SIGQUIT, the Go runtime prints all stacks and exits with 2.
			waitStatus := cmd.ProcessState.Sys().(syscall.WaitStatus)
			expectedExit := waitStatus.Signal() == sig
			if sig == unix.SIGQUIT {
				expectedExit = waitStatus.ExitStatus() == 2
			}
			if !expectedExit {
				t.Errorf("ended with %s", cmd.ProcessState)
			}
		})
	}
}

// The same applies to signals from the keyboard.
func TestAskSecret_controlC(t *testing.T) {
	if ignoredAtStart[unix.SIGINT] {
		testkit.SkipHost(t, "the tests were started with SIGINT ignored, as in the background of a script, and conclave keeps to that")
	}

	keys, terminal := openTerminal(t)
	cmd := startPasswordPrompt(t, terminal)
	if _, err := keys.WriteString("\x03"); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // only ProcessState matters
	if !echoEnabled(t, terminal) {
		t.Error("the terminal does not show what is typed")
	}
	if waitStatus := cmd.ProcessState.Sys().(syscall.WaitStatus); waitStatus.Signal() != unix.SIGINT {
		t.Errorf("ended with %s", cmd.ProcessState)
	}
}

// startPasswordPrompt starts a command that asks for a password at a terminal of its own, and
// returns when it has asked.
func startPasswordPrompt(t *testing.T, terminal *os.File) *exec.Cmd {
	t.Helper()
	cmd := exec.Command("conclave", "--user", "root", "get", "a")
	cmd.Stdin = terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })

	if text, err := bufio.NewReader(stderr).ReadString(':'); err != nil {
		t.Fatalf("no password prompt: %q, %v", text, err)
	}
	if echoEnabled(t, terminal) {
		t.Error("the terminal shows what is typed at the prompt")
	}
	return cmd
}

// openTerminal returns both ends of a new terminal.
func openTerminal(t *testing.T) (keys, terminal *os.File) {
	t.Helper()
	keys, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = keys.Close() })

	number, err := unix.IoctlGetUint32(int(keys.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlSetPointerInt(int(keys.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}

	terminal, err = os.OpenFile("/dev/pts/"+strconv.Itoa(int(number)), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = terminal.Close() })
	return keys, terminal
}

func echoEnabled(t *testing.T, terminal *os.File) bool {
	t.Helper()
	mode, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	return mode.Lflag&unix.ECHO != 0
}
