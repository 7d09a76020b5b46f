//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// stopGrace is how long a process may take to stop before it is killed.
const stopGrace = 15 * time.Second

// process is one running program in a process group of its own.
type process struct {
	*testproc.Process
	t    *testing.T
	name string
	cmd  *exec.Cmd
}

// launch starts a program in dir. It is killed when the test ends, and what it
// said is shown if the test failed.
func launch(t *testing.T, name, dir string, argv ...string) *process {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, testproc.Environ()
	started, err := testproc.Start(cmd, filepath.Join(dir, name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	p := &process{Process: started, t: t, name: name, cmd: cmd}
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("%s (%s) said last:\n%s", p.name, p.cmd.ProcessState, tail(p.said(), 40))
		}
	})
	return p
}

func environment() []string { return testproc.Environ() }

func (p *process) said() string  { return p.Output() }
func (p *process) running() bool { return p.Running() }
func (p *process) kill()         { p.Kill() }

// stop asks the process to end and waits; it must not have to be killed.
func (p *process) stop() {
	p.t.Helper()
	if !p.running() {
		p.t.Errorf("%s has ended by itself: %s", p.name, p.cmd.ProcessState)
		return
	}
	if err := p.Terminate(stopGrace); err != nil {
		p.t.Errorf("%s: %v", p.name, err)
	}
}

// exit waits until the process ends by itself and returns its exit code.
func (p *process) exit(within time.Duration) int {
	p.t.Helper()
	select {
	case <-p.Exited():
	case <-time.After(within):
		p.t.Fatalf("%s has not ended after %v", p.name, within)
	}
	return p.cmd.ProcessState.ExitCode()
}

// says waits until the process has printed all of the parts.
func (p *process) says(within time.Duration, parts ...string) {
	p.t.Helper()
	testkit.UntilNoError(p.t, within, p.name+" to log", func() error {
		text := p.said()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				if !p.running() {
					p.t.Fatalf("%s has ended (%s) without saying %q", p.name, p.cmd.ProcessState, part)
				}
				return fmt.Errorf("no %q", part)
			}
		}
		return nil
	})
}

func tail(text string, lines int) string { return testproc.Tail(text, lines) }

// stuckAfter limits the time of a program. On a busy machine, a program may get a tenth of a core.
const stuckAfter = 3 * time.Minute

// output runs a program to its end and returns both its streams; the error
// holds them too.
func output(dir, stdin string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), stuckAfter)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var out bytes.Buffer
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, strings.NewReader(stdin), &out, &out
	cmd.Env = environment()
	cmd.WaitDelay = time.Second
	err := cmd.Run()
	if ctx.Err() != nil {
		err = errors.Join(ctx.Err(), err)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, out.String())
	}
	return out.String(), err
}

// must runs a program that has to succeed.
func must(t *testing.T, dir string, argv ...string) string {
	t.Helper()
	out, err := output(dir, "", argv...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}
