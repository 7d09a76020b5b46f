package term

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// childShell starts a shell script as a child whose output may be read line by line.
func childShell(t *testing.T, script string, env ...string) (*child, io.Reader) {
	t.Helper()
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = read.Close() })
	ch, err := Command{Argv: []string{"sh", "-c", script}, Env: env, Stdin: strings.NewReader("not for it"), Stdout: write, Stderr: io.Discard}.start()
	if err != nil {
		t.Fatal(err)
	}
	_ = write.Close() // the child has its own
	return ch, read
}

func TestChild_exitCodes(t *testing.T) {
	for script, want := range map[string]int{"true": 0, "exit 7": 7, "kill -TERM $$": 143, "read x || exit 9": 9, `exit "$EXTRA"`: 5} {
		ch, _ := childShell(t, script, "EXTRA=5")
		if got, _ := ExitCode(ch.wait(nil, nil)); got != want {
			t.Errorf("%s: exit code %d, want %d", script, got, want)
		}
	}
}

func TestChild_signals(t *testing.T) {
	ch, out := childShell(t, `trap 'exit 42' USR1; echo ready; while :; do sleep 0.05; done`)
	if _, err := io.ReadFull(out, make([]byte, len("ready\n"))); err != nil {
		t.Fatal(err)
	}
	signals := make(chan os.Signal, 1)
	signals <- syscall.SIGUSR1
	if got, _ := ExitCode(ch.wait(signals, nil)); got != 42 {
		t.Errorf("exit code %d, want the one of the trap", got)
	}
}

// A command that ignores SIGTERM, and its children, have exited when wait returns: their output pipe
// has no writer left.
func TestChild_lost(t *testing.T) {
	scripts := []string{
		`sleep 1000 & echo ready; wait`,
		`trap "" TERM; (while :; do sleep 0.05; done) & echo ready; wait`, // takes killGrace
	}
	for _, script := range testkit.Cases(scripts[:1], scripts) {
		ch, out := childShell(t, script)
		if _, err := io.ReadFull(out, make([]byte, len("ready\n"))); err != nil {
			t.Fatal(err)
		}

		lost := make(chan struct{})
		close(lost)
		if err := ch.wait(nil, lost); !errors.Is(err, ErrKilled) {
			t.Errorf("got %v, want ErrKilled", err)
		}

		var output bytes.Buffer
		if _, err := output.ReadFrom(out); err != nil {
			t.Error(err)
		}
	}
}
