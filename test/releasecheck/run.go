package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// killAfter is how long a script's processes may take to exit.
const killAfter = 10 * time.Second

// testFlags are added to GOFLAGS. With the prefix "test.", only go test reads a flag.
var testFlags = []string{
	"-test.v",       // reports each skip
	"-test.count=1", // uses no cached result
	"-vet=off",      // the linter runs all of vet
	// Debug tables take a tenth of the compiler's time, which is minutes with an empty cache.
	"-gcflags=all=-dwarf=false",
	"-ldflags=-w",
}

// A script is the text of a suite or stage, and how to run it.
type script struct {
	dir, text   string
	env         []string // the last value of a variable counts
	goFlags     []string // in addition to testFlags
	lowPriority bool
}

// run runs the script in a process group of its own, which it kills afterwards.
func (s script) run(ctx context.Context, out io.Writer) error {
	args := []string{"bash", "-euo", "pipefail", "-c", s.text}
	if s.lowPriority {
		args = append([]string{"nice", "-n", "10"}, args...)
	}

	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Stdout = out
	cmd.Stderr = out
	// MAKEFLAGS would pass T and -i to a make in the script.
	cmd.Env = slices.Concat(s.env, []string{"MAKEFLAGS=", "MAKELEVEL=", "TEST_LONG=1", "GOFLAGS=" + goFlags(s.goFlags)})
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killAfter

	if err := cmd.Start(); err != nil {
		return err
	}
	err := cmd.Wait()

	// After SIGTERM, a nested releasecheck needs time to stop its own process group.
	if ctx.Err() != nil {
		time.Sleep(time.Second)
	}
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually no process is left
	return err
}

func goFlags(more []string) string {
	flags := strings.Fields(os.Getenv("GOFLAGS"))
	for _, flag := range slices.Concat(testFlags, more) {
		if !slices.Contains(flags, flag) {
			flags = append(flags, flag)
		}
	}
	return strings.Join(flags, " ")
}

// runDirectly runs the named suites one after the other, even if one fails. The environment overrides their sizes.
func runDirectly(ctx context.Context, o options, names []string) error {
	if len(names) == 0 {
		return errors.New("set T to one or more suites: make help lists them")
	}

	var suites []suite
	for _, name := range names {
		selected := o.table.selectedBy(name)
		if len(selected) == 0 {
			return fmt.Errorf("there is no target or suite %q: make help lists them", name)
		}
		suites = append(suites, selected...)
	}

	var failures []error
	for _, s := range suites {
		fmt.Fprintf(o.out, "=== suite %s\n", s.Name)
		err := script{dir: o.root, text: s.Run, env: append(assignments(s.Sizes), os.Environ()...)}.run(ctx, o.out)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("suite %s: %w", s.Name, err))
		}
	}
	return errors.Join(failures...)
}

// runStage runs a stage of CI. It writes the complete output to bin/ci/NAME.log, and prints a brief form.
// The times of its packages are in bin/ci/NAME.times.
func runStage(ctx context.Context, o options, stage suite) error {
	dir := filepath.Join(o.root, "bin", "ci")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, stage.Name+".log"))
	if err != nil {
		return err
	}
	defer log.Close()

	s := script{dir: o.root, text: stage.Run, env: os.Environ()}
	builds := filepath.Join(dir, stage.Name+".builds")
	if err := s.recordBuilds(builds); err != nil {
		return err
	}
	defer os.Remove(builds)

	output, pipe := io.Pipe()
	go func() { // readOutput returns the script's error after its output
		pipe.CloseWithError(s.run(ctx, io.MultiWriter(log, pipe)))
	}()
	tests, err := readOutput(output, o.out)

	reportErr := reportTimes(o.out, filepath.Join(dir, stage.Name+".times"), builds, tests.runTimes)
	err = errors.Join(err, reportErr)

	notes, expected := o.table.reviewSkips(stage.Name, tests.skips)
	for _, note := range notes {
		fmt.Fprintln(o.out, note)
	}
	if tests.passed+tests.failed+tests.skipped > 0 {
		fmt.Fprintf(o.out, "%s: %d passed, %d failed, %d skipped\n", stage.Name, tests.passed, tests.failed, tests.skipped)
	}
	if !expected {
		return errors.Join(err, errors.New("tests skipped unexpectedly; internal/testkit/skip.go has the categories"))
	}
	return err
}
