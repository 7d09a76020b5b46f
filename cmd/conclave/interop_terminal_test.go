//go:build interop

package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A command under a lock has the terminal: it may read what is typed.
func TestLock_commandHasTheTerminal(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	for _, from := range []string{"", " </dev/tty"} {
		got := call(t, "script", endpoint, "typed\n", "-qec", `conclave lock L -- sh -c 'read x`+from+`; echo "got $x"; exit 4'`, "/dev/null")
		if !strings.Contains(got.stdout, "got typed") || got.code != 4 {
			t.Errorf("reading from the terminal%s: %+v", from, got)
		}
	}
}

// Suspending the child, as Ctrl-Z does, also suspends conclave. fg resumes both.
func TestLock_stoppedAndContinued(t *testing.T) {
	t.Parallel()
	endpoint := startEtcd(t, "")
	path := filepath.Join(t.TempDir(), "job.sh")
	script := `set -m
conclave lock L --ttl 60 -- sh -c 'kill -TSTP $$; read x; echo "resumed with $x"; exit 3'
echo "stopped $?"
fg
echo "status $?"
`
	if err := os.WriteFile(path, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}

	got := call(t, "script", endpoint, "typed\n", "-qec", "bash "+path, "/dev/null")
	// 148 is 128 + SIGTSTP.
	for _, want := range []string{"stopped 148", "resumed with typed", "status 3"} {
		if !strings.Contains(got.stdout, want) {
			t.Errorf("no %q in %+v", want, got)
		}
	}
}

// A signal terminates a command that is still waiting for an unresponsive cluster.
func TestHold_stoppedBeforeAcquiring(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"lock L true", "elect E me", "register K v"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		r := startCall(t, "conclave", l.Addr().String(), nil, append(words(line), "--command-timeout", "60s")...)
		conn, err := l.Accept() // and never respond
		if err != nil {
			t.Fatal(err)
		}

		got := r.stop(syscall.SIGINT)
		if status, ok := r.cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGINT {
			t.Errorf("%s ended by %s: %+v", line, r.cmd.ProcessState, got)
		}
		_ = conn.Close()
		_ = l.Close()
	}
}
