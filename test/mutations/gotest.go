package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// testTimeout bounds one run of a test binary.
const testTimeout = 10 * time.Minute

// A tree is the repository, with or without a bug.
type tree struct {
	root     string
	scratch  string // for the overlay and the test binaries
	goflags  string // empty: those of the environment
	binaries map[[2]string]string
}

func newTree(root, scratch string) *tree {
	return &tree{root: root, scratch: scratch, binaries: map[[2]string]string{}}
}

// applyPatch makes the go command, and those that tests start, see the patched file.
func (tr *tree) applyPatch(ctx context.Context, p patch) error {
	text, err := p.apply(tr.root)
	if err != nil {
		return err
	}

	patched := filepath.Join(tr.scratch, "patched")
	overlay := filepath.Join(tr.scratch, "overlay.json")
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(tr.root, p.file): patched}})
	if err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(patched, []byte(text), 0o600), os.WriteFile(overlay, list, 0o600)); err != nil {
		return err
	}

	goflags, err := tr.goCommand(ctx, ".", "env", "GOFLAGS").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	tr.goflags = fmt.Sprintf("%s '-overlay=%s'", bytes.TrimSpace(goflags), overlay)
	return nil
}

func (tr *tree) goCommand(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = filepath.Join(tr.root, dir)
	cmd.WaitDelay = time.Second
	cmd.Env = append(cmd.Environ(), "TEST_LONG=1", "TEST_SLOW=")
	if tr.goflags != "" {
		cmd.Env = append(cmd.Env, "GOFLAGS="+tr.goflags)
	}
	return cmd
}

// compile returns the path of a package's test binary, which it builds once.
func (tr *tree) compile(ctx context.Context, t testSelector) (string, error) {
	key := [2]string{t.tags, t.pkg}
	if path, ok := tr.binaries[key]; ok {
		return path, nil
	}
	path := filepath.Join(tr.scratch, fmt.Sprintf("%d.test", len(tr.binaries)))
	if out, err := tr.goCommand(ctx, ".", "test", "-c", "-vet=off", "-tags="+t.tags, "-o", path, t.pkg).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s does not compile: %w\n%s", t.pkg, err, out)
	}
	tr.binaries[key] = path
	return path, nil
}

// A testRun is the result of one run of a test binary.
type testRun struct {
	// suspects is empty if the run passed. Otherwise it has the tests that failed, and then those that
	// were running when the binary crashed.
	suspects []string
	output   string // of the suspects, and of the binary itself
	took     time.Duration
}

// test runs tests until the first one fails.
func (tr *tree) test(ctx context.Context, t testSelector) (testRun, error) {
	binary, err := tr.compile(ctx, t)
	if err != nil {
		return testRun{}, err
	}
	args := []string{"tool", "test2json", binary, "-test.v=test2json", "-test.failfast", "-test.timeout=" + testTimeout.String(), "-test.run=" + t.run}
	start := time.Now()
	events, exit := tr.goCommand(ctx, t.pkg, append(args, t.flags...)...).Output()
	if ctx.Err() != nil {
		return testRun{}, ctx.Err()
	}
	run, err := readEvents(events, exit)
	if err != nil {
		return run, fmt.Errorf("%s: %w\n%s", t.pkg, err, run.output)
	}
	run.took = time.Since(start)
	return run, nil
}

// readEvents interprets the output and the exit status of test2json.
func readEvents(events []byte, exit error) (run testRun, err error) {
	var running, skipped []string
	passed := false
	timedOut := false
	output := map[string][]string{}

	for d := json.NewDecoder(bytes.NewReader(events)); d.More(); {
		var e struct{ Action, Test, Output string }
		if err := d.Decode(&e); err != nil {
			return run, err
		}

		test, _, subtest := strings.Cut(e.Test, "/")
		if e.Action == "output" {
			output[test] = append(output[test], e.Output)
			timedOut = timedOut || strings.HasPrefix(e.Output, "panic: test timed out")
		}
		if test == "" || subtest || e.Action == "output" {
			continue
		}

		running = slices.DeleteFunc(running, func(name string) bool { return name == test })
		switch e.Action {
		case "pass":
			passed = true
		case "skip":
			skipped = append(skipped, test)
		case "fail":
			run.suspects = append(run.suspects, test)
		case "pause":
		default:
			running = append(running, test)
		}
	}

	if exit != nil {
		run.suspects = append(run.suspects, running...)
	}
	for _, test := range slices.Concat(run.suspects, skipped, []string{""}) {
		run.output += strings.Join(output[test], "")
	}

	switch {
	case timedOut:
		return run, errors.New("the tests timed out")
	case len(run.suspects) > 0:
		return run, nil
	case exit != nil:
		return run, fmt.Errorf("the test binary failed outside of a test: %w", exit)
	case !passed:
		return run, errors.New("no test ran, or all were skipped")
	}
	return run, nil
}
