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
	"sync"
	"time"
)

// fullLimit bounds each suite of make full.
const fullLimit = 12 * time.Hour

type options struct {
	root   string
	table  table
	only   []string // empty: those without a result for the current commit
	single bool     // the report omits all other suites
	full   bool
	out    io.Writer
}

// target is the make target that runs the check, and the name of its directory in bin.
func (o options) target() string {
	if o.full {
		return "full"
	}
	return "release-check"
}

// planned returns s with the lane, limit and sizes that this run uses.
func (o options) planned(s suite) suite {
	if o.full {
		s.Check = plan{Lane: laneFirst, Limit: fullLimit}
	} else if s.Check.Lane == laneCI {
		s.Check.Lane = laneMain
	}
	return s
}

// A check is one run of make release-check or make full.
type check struct {
	options
	commit string
	suites []suite // those in the report

	mu      sync.Mutex // guards journal and out
	journal *journal
}

// runCheck runs the suites and prints the report. It returns an error unless all suites have passed.
func runCheck(ctx context.Context, o options) (err error) {
	for _, name := range o.only {
		if s, _ := o.table.find(name); s.Check.Lane == "" {
			return fmt.Errorf("the check has no suite %q: see %s", name, tableFile)
		}
	}
	c := &check{options: o}
	for _, s := range o.table {
		runsByDefault := !o.single && s.Check.Lane != "" && s.Check.Lane != laneCI
		if runsByDefault || slices.Contains(o.only, s.Name) {
			c.suites = append(c.suites, o.planned(s))
		}
	}
	if c.commit, err = cleanCommit(o.root, "normal"); err != nil {
		return err
	}
	if c.journal, err = openJournal(o.root, filepath.Join("bin", o.target())); err != nil {
		return err
	}
	defer c.journal.close()

	lanes := map[string][]suite{}
	for _, s := range c.suites {
		if slices.Contains(o.only, s.Name) {
			// The old result must not count if this run is interrupted.
			if err := c.journal.add(result{Suite: s.Name, Commit: c.commit}); err != nil {
				return err
			}
		} else if len(o.only) > 0 || c.latest(s.Name).Status != "" {
			continue
		}
		lanes[s.Check.Lane] = append(lanes[s.Check.Lane], s)
	}
	err = c.runLanes(ctx, lanes)
	report, verdict := c.report()
	fmt.Fprint(o.out, "\n", report)
	return errors.Join(err, os.WriteFile(filepath.Join(o.root, c.journal.dir, "report.txt"), []byte(report), 0o644), verdict)
}

// runLanes runs laneFirst, and then the other lanes at the same time. A failed suite does not stop it.
func (c *check) runLanes(ctx context.Context, lanes map[string][]suite) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	runLane := func(lane string) {
		for _, s := range lanes[lane] {
			if ctx.Err() != nil {
				return
			}
			if err := c.runSuite(ctx, s); err != nil {
				stop(fmt.Errorf("%s: %w", s.Name, err))
			}
		}
	}

	runLane(laneFirst)
	var running sync.WaitGroup
	for _, lane := range parallelLanes {
		running.Go(func() { runLane(lane) })
	}
	running.Wait()

	if errors.Is(context.Cause(ctx), context.Canceled) {
		return errors.New("interrupted")
	}
	return context.Cause(ctx)
}

// runSuite runs a suite and records its result. An error means that there is no result.
func (c *check) runSuite(ctx context.Context, s suite) error {
	r := result{Suite: s.Name, Commit: c.commit, Variables: assignments(s.Check.Sizes)}
	if err := c.execute(ctx, s, &r); err != nil {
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
	fmt.Fprintf(c.out, "%s %s: %s (%v)\n", time.Now().Format(time.TimeOnly), s.Name, c.statusOf(r), r.took())
	return c.journal.add(r)
}

// execute runs a suite within its time limit, and completes r.
func (c *check) execute(ctx context.Context, s suite, r *result) error {
	began := time.Now()
	log, err := os.CreateTemp(filepath.Join(c.root, c.journal.dir), fmt.Sprintf("%s.%.8s.*.log", s.Name, c.commit))
	if err != nil {
		return err
	}
	defer log.Close()
	r.Log = filepath.Join(c.journal.dir, filepath.Base(log.Name()))
	c.mu.Lock()
	fmt.Fprintf(c.out, "%s %s: started, limit %v, log %s\n", began.Format(time.TimeOnly), s.Name, s.Check.Limit, r.Log)
	c.mu.Unlock()

	limited, cancel := context.WithTimeout(ctx, s.Check.Limit)
	defer cancel()
	err = script{
		dir:         c.root,
		text:        s.Run,
		env:         slices.Concat(os.Environ(), assignments(s.Sizes), r.Variables),
		lowPriority: s.Check.Lane == laneLow,
	}.run(limited, log)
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
	if _, err := log.Seek(0, io.SeekStart); err != nil {
		return err
	}
	tests, err := readOutput(log, io.Discard)
	r.Skips = tests.skips
	return err
}

// cleanCommit returns the current commit, or an error if the work tree differs from it. untracked is
// the value of git's --untracked-files.
func cleanCommit(root, untracked string) (string, error) {
	changes, err := git(root, "status", "--porcelain", "--untracked-files="+untracked)
	if err != nil {
		return "", err
	}
	if changes != "" {
		return "", fmt.Errorf("the work tree has uncommitted changes; commit or remove them:\n%s", changes)
	}
	return git(root, "rev-parse", "HEAD")
}

func git(root string, args ...string) (string, error) {
	cmd := exec.Command("git", append([]string{"--no-optional-locks"}, args...)...)
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimRight(string(out), "\n"), nil
}
