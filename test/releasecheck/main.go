package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// The tables, relative to the top of the repository.
const (
	suitesFile = "test/releasecheck/suites.txt"
	skipsFile  = "test/releasecheck/skips.txt"
)

func main() {
	full := flag.Bool("full", false, "run the suites in their longest form, one at a time")
	only := flag.String("only", "", "run these suites again, and keep the results of the others")
	flag.Parse()
	err := run(untilSignal(), options{root: ".", suites: flag.Args(), only: strings.Fields(*only), full: *full, out: os.Stdout})
	if err != nil {
		fmt.Fprintln(os.Stderr, "releasecheck:", err)
		os.Exit(1)
	}
}

// untilSignal returns a context that a termination signal cancels. A signal that was ignored at the
// start, as by nohup, is caught and discarded: otherwise the tests of signals would inherit that, and skip.
func untilSignal() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	stop, discard := make(chan os.Signal, 1), make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		if signal.Ignored(s) {
			signal.Notify(discard, s)
		} else {
			signal.Notify(stop, s)
		}
	}
	go func() {
		<-stop
		cancel()
	}()
	return ctx
}

type options struct {
	root   string
	suites []string
	only   []string // empty: those without a result for the current commit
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

// A check is one run of the command.
type check struct {
	options
	commit   string
	expected []expectedSkip

	mu      sync.Mutex // guards journal and out
	journal *journal
}

// run runs the suites and prints the report. It returns an error unless all suites have passed.
func run(ctx context.Context, o options) error {
	if len(o.suites) == 0 {
		return fmt.Errorf("no suites are listed: run make %s", o.target())
	}
	for _, name := range o.only {
		if !slices.Contains(o.suites, name) {
			return fmt.Errorf("there is no suite %q: set T to one or more of: %s", name, strings.Join(o.suites, " "))
		}
	}
	sizes, err := readSuites(filepath.Join(o.root, suitesFile))
	if err != nil {
		return err
	}
	c := &check{options: o}
	if c.expected, err = readExpectedSkips(filepath.Join(o.root, skipsFile)); err != nil {
		return err
	}
	if c.commit, err = cleanCommit(o.root, "normal"); err != nil {
		return err
	}
	if c.journal, err = openJournal(o.root, filepath.Join("bin", o.target())); err != nil {
		return err
	}
	defer c.journal.close()

	lanes := map[string][]suite{}
	for _, name := range o.suites {
		if slices.Contains(o.only, name) {
			// The old result must not count if this run is interrupted.
			if err := c.journal.add(result{Suite: name, Commit: c.commit}); err != nil {
				return err
			}
		} else if len(o.only) > 0 || c.latest(name).Status != "" {
			continue
		}
		s := sizeOf(name, sizes, o.full)
		lanes[s.lane] = append(lanes[s.lane], s)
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
				stop(fmt.Errorf("%s: %w", s.name, err))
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
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimRight(string(out), "\n"), nil
}
