package testproc

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// Program is a Process that belongs to a test. Its own methods fail the test instead of returning errors.
type Program struct {
	*Process
	Name string
	t    testing.TB
}

// Launch starts a program in dir, with its output in dir/name.log. It is killed when the test ends, and
// the end of its output is shown if the test failed. To set variables, begin argv with env.
func Launch(t testing.TB, name, dir string, argv ...string) *Program {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Env = Environ()
	p, err := Start(cmd, filepath.Join(dir, name+".log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("the last output of %s (%s):\n%s", name, cmd.ProcessState, Tail(p.Output(), 40))
		}
	})
	return &Program{Process: p, Name: name, t: t}
}

// Stop stops the program with SIGTERM. It must still run, and must not have to be killed.
func (p *Program) Stop() {
	p.t.Helper()
	if !p.Running() {
		p.t.Errorf("%s has already exited: %s", p.Name, p.Cmd.ProcessState)
	} else if err := p.Process.Stop(15 * time.Second); err != nil {
		p.t.Errorf("%s: %v", p.Name, err)
	}
}

// AwaitExit waits until the program exits, and returns its exit code.
func (p *Program) AwaitExit(timeout time.Duration) int {
	p.t.Helper()
	if !p.ExitsWithin(timeout) {
		p.t.Fatalf("%s has not exited after %v", p.Name, timeout)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Await waits until check returns nil. The program must not exit before that.
func (p *Program) Await(timeout time.Duration, what string, check func() error) {
	p.t.Helper()
	testkit.UntilNoError(p.t, timeout, p.Name+" "+what, func() error {
		running := p.Running()
		err := check()
		if err != nil && !running {
			p.t.Fatalf("%s has exited (%s), but was expected %s: %v", p.Name, p.Cmd.ProcessState, what, err)
		}
		return err
	})
}

// AwaitOutput waits until the program has printed all of the parts.
func (p *Program) AwaitOutput(timeout time.Duration, parts ...string) {
	p.t.Helper()
	p.Await(timeout, "to log", func() error {
		text := p.Output()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return fmt.Errorf("no %q", part)
			}
		}
		return nil
	})
}

// RunTimeout limits Try and Run. On a busy machine, a program may get a tenth of a core.
const RunTimeout = 3 * time.Minute

// Try runs a program in dir until it exits, and returns both of its output streams. The error has them too.
func Try(dir, stdin string, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), RunTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	cmd.Stdin = strings.NewReader(stdin)
	cmd.WaitDelay = time.Second
	cmd.Env = append(Environ(), "GOGC=400") // a short command then needs no garbage collection
	out, err := cmd.CombinedOutput()
	if err = errors.Join(ctx.Err(), err); err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, out)
	}
	return string(out), err
}

// Run is Try for a program that must succeed.
func Run(t testing.TB, dir string, argv ...string) string {
	t.Helper()
	out, err := Try(dir, "", argv...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Retry runs a program until it succeeds and prints a text, which may be empty. It returns that output.
func Retry(t testing.TB, dir, want string, argv ...string) (out string) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, strings.Join(argv, " "), func() (err error) {
		if out, err = Try(dir, "", argv...); err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("no %q in\n%s", want, out)
		}
		return err
	})
	return out
}
