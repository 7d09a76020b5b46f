package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// The lanes of suites.txt, which describes them.
const (
	laneFirst = "first"
	laneMain  = "main"
	laneWaits = "waits"
	laneLow   = "low"
)

var parallelLanes = []string{laneMain, laneWaits, laneLow}

const (
	// defaultLimit bounds a suite that suites.txt does not list, and fullLimit each suite of make full.
	defaultLimit = 20 * time.Minute
	fullLimit    = 12 * time.Hour
	// killAfter is how long make may take to exit after SIGTERM.
	killAfter = 10 * time.Second
	// ciSuite is the suite that runs .ci/run.
	ciSuite = "ci"
)

// A suite is a make target, and how it is run.
type suite struct {
	name, lane      string
	estimate, limit time.Duration
	variables       []string
}

// readTable calls row with the fields of each line that is neither empty nor a comment.
func readTable(path string, row func(fields []string) error) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for i, line := range strings.Split(string(text), "\n") {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(line, "#") {
			if err := row(fields); err != nil {
				return fmt.Errorf("%s:%d: %w", path, i+1, err)
			}
		}
	}
	return nil
}

func readSuites(path string) (map[string]suite, error) {
	suites := map[string]suite{}
	return suites, readTable(path, func(f []string) error {
		if len(f) < 4 || f[1] != laneFirst && !slices.Contains(parallelLanes, f[1]) {
			return errors.New("expected a suite, a lane, an estimate and a limit")
		}
		estimate, errEstimate := time.ParseDuration(f[2])
		limit, errLimit := time.ParseDuration(f[3])
		suites[f[0]] = suite{name: f[0], lane: f[1], estimate: estimate, limit: limit, variables: f[4:]}
		return errors.Join(errEstimate, errLimit)
	})
}

func sizeOf(name string, sizes map[string]suite, full bool) suite {
	if full {
		return suite{name: name, lane: laneFirst, limit: fullLimit}
	}
	if s, ok := sizes[name]; ok {
		return s
	}
	return suite{name: name, lane: laneMain, limit: defaultLimit}
}

// runSuite runs a suite and records its result. An error means that there is no result.
func (c *check) runSuite(ctx context.Context, s suite) error {
	r := result{Suite: s.name, Commit: c.commit, Variables: s.variables}
	if log, ok := c.ranInCI(ctx, s); ok {
		r.Status, r.Log = statusInCI, log
	} else if err := c.execute(ctx, s, &r); err != nil {
		return err
	}
	// Untracked files do not count here: the fuzzer saves a failing input in the tree.
	if commit, err := cleanCommit(c.root, "no"); err != nil {
		return err
	} else if commit != c.commit {
		return fmt.Errorf("the commit changed from %.8s to %.8s during the run", c.commit, commit)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.out, "%s %s: %s (%v)\n", time.Now().Format(time.TimeOnly), s.name, c.statusOf(r), r.took())
	return c.journal.add(r)
}

// ranInCI returns the log of ciSuite if that has passed, and make has echoed each command of s in it.
func (c *check) ranInCI(ctx context.Context, s suite) (log string, ok bool) {
	c.mu.Lock()
	ci := c.latest(ciSuite)
	c.mu.Unlock()
	if len(c.only) > 0 || c.statusOf(ci) != statusPassed {
		return "", false
	}
	text, errLog := os.ReadFile(filepath.Join(c.root, ci.Log))
	commands, errMake := c.makeCommand(ctx, s, "--dry-run", "--silent").Output()
	if errLog != nil || errMake != nil {
		return "", false // the suite runs
	}
	for command := range strings.Lines(string(commands)) {
		if !strings.Contains("\n"+string(text), "\n"+command) {
			return "", false
		}
	}
	return ci.Log, len(commands) > 0
}

// execute runs a suite within its time limit, and completes r.
func (c *check) execute(ctx context.Context, s suite, r *result) error {
	began := time.Now()
	log, err := os.CreateTemp(filepath.Join(c.root, c.journal.dir), fmt.Sprintf("%s.%.8s.*.log", s.name, c.commit))
	if err != nil {
		return err
	}
	defer log.Close()
	r.Log = filepath.Join(c.journal.dir, filepath.Base(log.Name()))
	c.mu.Lock()
	fmt.Fprintf(c.out, "%s %s: started, limit %v, log %s\n", began.Format(time.TimeOnly), s.name, s.limit, r.Log)
	c.mu.Unlock()

	limited, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	cmd := c.makeCommand(limited, s)
	cmd.Stdout, cmd.Stderr = log, log
	fmt.Fprintln(log, cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	err = cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually no process is left
	r.Seconds = int(time.Since(began).Seconds())
	switch {
	case err == nil:
		r.Status = statusPassed
	case ctx.Err() != nil:
		return ctx.Err()
	case limited.Err() != nil:
		r.Status = statusTimedOut
	default:
		r.Status = statusFailed
	}
	text, err := os.ReadFile(log.Name())
	r.Skips = findSkips(string(text))
	return err
}

// makeCommand returns the command that makes a suite in a process group of its own.
func (c *check) makeCommand(ctx context.Context, s suite, flags ...string) *exec.Cmd {
	args := slices.Concat([]string{"make"}, flags, []string{s.name}, s.variables)
	if s.lane == laneLow {
		args = append([]string{"nice", "-n", "10"}, args...)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.SysProcAttr, cmd.WaitDelay = c.root, &syscall.SysProcAttr{Setpgid: true}, killAfter
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	// MAKEFLAGS would pass T and -i to every suite. With the prefix "test.", only go test reads a flag.
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "MAKELEVEL=", "TEST_LONG=1", "GOFLAGS="+os.Getenv("GOFLAGS")+" -test.v -test.count=1")
	return cmd
}
