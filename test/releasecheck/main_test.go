package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// fakeSuites append their names to bin/ran. Files in bin make them fail or hang.
const fakeSuites = `
ran = @echo $@$(SIZE) >>bin/ran; test ! -e bin/fail-$@
a b new:
	$(ran)
	@test ! -e bin/hang-$@ || { (trap '' TERM; touch bin/hanging; exec sleep 600) 3>bin/fifo & wait; }
ci: shared
	$(ran)
shared:
	echo shared >>bin/ran
hangs:
	@exec sleep 600
edits:
	@echo >>Makefile
commits:
	@git commit -q --allow-empty -m more
skips:
	@printf '=== RUN   TestA\n    a_test.go:1: needs root\n--- SKIP: TestA (0.00s)\n'
environment:
	@test -z "$(T)" && test "$$TEST_LONG" = 1 && echo "$$GOFLAGS" | grep -q -e -test.v
`

type repository struct {
	t    *testing.T
	root string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func needMake(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("make is not installed")
	}
}

func newRepository(t *testing.T) repository {
	needMake(t)
	r := repository{t, t.TempDir()}
	r.git("init", "-q")
	for key, value := range map[string]string{"user.name": "test", "user.email": "test@example.com", "commit.gpgsign": "false"} {
		r.git("config", key, value)
	}
	r.write("Makefile", fakeSuites)
	r.write(".gitignore", "/bin\n")
	r.write("bin/ran", "")
	r.write(suitesFile, "ci first 1m 5m\na first 1m 5m SIZE=1\nb low 1m 5m\nhangs first 1s 50ms\n")
	r.write(skipsFile, "# None.\n")
	r.commit()
	return r
}

func (r repository) git(args ...string) string {
	r.t.Helper()
	out, err := git(r.root, args...)
	must(r.t, err)
	return out
}

func (r repository) path(name string) string { return filepath.Join(r.root, name) }

func (r repository) write(name, text string) {
	r.t.Helper()
	must(r.t, os.MkdirAll(filepath.Dir(r.path(name)), 0o700))
	must(r.t, os.WriteFile(r.path(name), []byte(text), 0o600))
}

// commit commits everything, and returns the commit as the report prints it.
func (r repository) commit() string {
	r.git("add", "-A")
	r.git("commit", "-q", "--allow-empty", "-m", "change")
	return r.head()
}

func (r repository) head() string { return r.git("rev-parse", "HEAD")[:8] }

// check runs suites, and compares what has run with ran. Each pattern must match the output, which ends with the error.
func (r repository) check(o options, ran string, patterns ...string) {
	r.t.Helper()
	r.write("bin/ran", "")
	var out strings.Builder
	o.root, o.out = r.root, &out
	if err := run(r.t.Context(), o); err != nil {
		out.WriteString("error: " + err.Error())
	}
	text, err := os.ReadFile(r.path("bin/ran"))
	must(r.t, err)
	if got := strings.Join(strings.Fields(string(text)), " "); got != ran {
		r.t.Errorf("these suites ran: %q, want %q", got, ran)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			r.t.Errorf("%s does not match:\n%s", pattern, &out)
		}
	}
}

// success matches an output without an error.
const success = `suites passed.\n\z`

func suites(names string, only ...string) options {
	return options{suites: strings.Fields(names), only: only}
}

func TestRun_recordsEachResult(t *testing.T) {
	r := newRepository(t)
	r.write("bin/fail-a", "")
	r.check(suites("new a"), "a1 new", `^a +FAILED +`+r.head()+` +\d+s +0 +bin/release-check/a\.\S+\.log +SIZE=1$`, `^new +ok `, `error: .* T='a'`)
	if report, err := os.ReadFile(r.path("bin/release-check/report.txt")); !strings.Contains(string(report), "1 of 2 suites passed") {
		t.Errorf("report.txt: %v\n%s", err, report)
	}
	must(t, os.Remove(r.path("bin/fail-a")))
	r.check(suites("new a"), "", `^a +FAILED`)
	r.check(suites("new a", "a"), "a1", `^a: an earlier run on the same commit failed`, success)
	r.check(options{suites: []string{"b", "a"}, full: true}, "b a", `bin/full/a\.`, success)
}

func TestRun_afterAFix(t *testing.T) {
	r := newRepository(t)
	r.check(suites("a b"), "a1 b", success)
	before, after := r.head(), r.commit()
	r.check(suites("a b", "b"), "b", `^a +ok +`+before, `^b +ok +`+after, success)
	r.check(suites("a b new", "b"), "b", `^new +NOT RUN`, `error: .* T='new'`)
	r.check(suites("a b"), "a1", `^a +ok +`+after, success)
	r.check(suites("a b", "c"), "", `error: there is no suite "c"`)
}

func TestRun_resumesAfterAnInterruption(t *testing.T) {
	r := newRepository(t)
	// interrupt stops a check while b hangs. The FIFO ends when b's child, which ignores SIGTERM, has been killed.
	interrupt := func(o options) {
		r.write("bin/hang-b", "")
		must(t, syscall.Mkfifo(r.path("bin/fifo"), 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o.root, o.out = r.root, io.Discard
		done := make(chan error, 1)
		go func() { done <- run(ctx, o) }()
		fifo, err := os.Open(r.path("bin/fifo"))
		must(t, err)
		defer fifo.Close()
		testkit.Until(t, "the suite to hang", func() bool { return os.Remove(r.path("bin/hanging")) == nil })
		r.check(suites("a b"), "", "error: .*another check is running")
		cancel()
		if err := <-done; err == nil || !strings.Contains(err.Error(), "interrupted") {
			t.Errorf("the interrupted check returned %v", err)
		}
		_, err = io.ReadAll(fifo)
		must(t, errors.Join(err, os.Remove(r.path("bin/fifo")), os.Remove(r.path("bin/hang-b"))))
	}
	interrupt(suites("a b"))
	journal, err := os.ReadFile(r.path("bin/release-check/results.jsonl"))
	must(t, err)
	r.write("bin/release-check/results.jsonl", string(journal)+`{"Suite":"b","Sta`)
	r.check(suites("a b"), "b", success)

	r.commit()
	interrupt(suites("a b", "b"))
	r.check(suites("a b", "a"), "a1", `^b +NOT RUN`)
}

func TestRun_needsOneCommit(t *testing.T) {
	r := newRepository(t)
	r.write("untracked.go", "")
	r.check(suites("a"), "", "error: the work tree has uncommitted changes", "untracked.go")
	r.commit()
	r.check(suites("edits new"), "", `^edits +NOT RUN`, "error: edits: the work tree has uncommitted changes")
	r.commit()
	r.check(suites("commits new"), "", `^commits +NOT RUN`, "error: commits: the commit changed")
}

func TestRun_timeLimit(t *testing.T) {
	newRepository(t).check(suites("hangs a"), "a1", `^hangs +TIMED OUT`, `^a +ok`, `error: .* T='hangs'`)
}

func TestRun_skips(t *testing.T) {
	r := newRepository(t)
	r.write(skipsFile, "a needs root\nskips needs a disk\n")
	r.commit()
	r.check(suites("skips a"), "a1", `^skips +UNEXPECTED SKIP`, `^skips: unexpected skip of TestA: needs root`, `error: .* T='skips'`)
	r.write(skipsFile, "a,skips needs root\n")
	r.commit()
	r.check(suites("skips a", "a"), "a1", `^skips +ok +\w+ +\d+s +1 `, `SIZE=1\n\n2 of 2 `+success)
	r.write(skipsFile, "?* needs\n")
	r.commit()
	r.check(suites("skips a", "a"), "a1", `^skips: no result for TestA: needs root`, success)
}

func TestRun_repeatsNothingOfCI(t *testing.T) {
	r := newRepository(t)
	r.check(suites("ci shared a"), "shared ci a1", `^shared +ok, part of ci .*/ci\.`, success)
	r.check(suites("ci shared a", "shared"), "shared", `^shared +ok +\w{8}`)
	r.write("bin/fail-ci", "")
	r.commit()
	r.check(suites("ci shared"), "shared ci shared", `^ci +FAILED`)
}

func TestRun_environment(t *testing.T) {
	t.Setenv("MAKEFLAGS", "-- T=environment")
	newRepository(t).check(suites("environment"), "", success)
}

func TestFindSkips(t *testing.T) {
	const log = `=== RUN   TestA
    a_test.go:5: of another package
--- PASS: TestA (0.00s)
ok  	example.com/first	0.1s
testing: warning: no tests to run
PASS
ok  	example.com/empty	0.1s [no tests to run]
=== RUN   TestA
--- SKIP: TestA (0.00s)
=== RUN   TestB/one
=== RUN   TestB/two
=== CONT  TestB/one
    b_test.go:7: starting
=== NAME  TestB/two
    b_test.go:9: second reason
=== NAME  TestB/one
    b_test.go:8: first reason
        which continues
--- PASS: TestB (0.00s)
    --- SKIP: TestB/one (0.00s)
    --- SKIP: TestB/two (0.00s)
ok  	example.com/last	0.1s
`
	want := []skip{{"example.com/empty", "no tests to run in example.com/empty"}, {"TestA", ""}, {"TestB/one", "first reason"}, {"TestB/two", "second reason"}}
	if got := findSkips(log); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
