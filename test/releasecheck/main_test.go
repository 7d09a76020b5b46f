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
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// recordingScript is a script that appends a name to bin/ran. Files in bin make it fail or hang.
func recordingScript(name string) string {
	return strings.ReplaceAll(`
		echo NAME${SIZE:-} >>bin/ran
		test ! -e bin/fail-NAME
		test ! -e bin/hang-NAME || { (trap '' TERM; touch bin/hanging; exec sleep 600 3>bin/fifo) & wait; }`, "NAME", name)
}

// skippingScript is a script that prints a skipped test.
func skippingScript(message string) string {
	return `printf '=== RUN   TestA\n    a_test.go:1: ` + message + `\n--- SKIP: TestA (0.00s)\n'`
}

func inLane(lane string) plan { return plan{Lane: lane, Limit: 5 * time.Minute} }

var fakeSuites = table{
	{
		Name: "a", Group: "soak", Run: recordingScript("a"), Sizes: map[string]string{"SIZE": "9"},
		Check: plan{Lane: laneFirst, Limit: 5 * time.Minute, Sizes: map[string]string{"SIZE": "1"}},
	},
	{Name: "b", Group: "soak", Run: recordingScript("b"), Check: inLane(laneLow)},
	{Name: "new", Run: recordingScript("new"), Check: inLane(laneMain)},
	{Name: "shared", Run: recordingScript("shared"), Check: inLane(laneCI)},
	{Name: "benchmark", Run: recordingScript("benchmark")},
	{Name: "hangs", Run: "exec sleep 600", Check: plan{Lane: laneFirst, Limit: 50 * time.Millisecond}},
	{Name: "edits", Run: "echo >>.gitignore", Check: inLane(laneMain)},
	{Name: "commits", Run: "git commit -q --allow-empty -m more", Check: inLane(laneMain)},
	{Name: "skips", Run: skippingScript("[host] needs root"), Check: inLane(laneMain)},
	{Name: "stalls", Run: skippingScript("[inconclusive] stalled"), Check: inLane(laneMain)},
	{Name: "environment", Run: `[[ -z $MAKEFLAGS && $TEST_LONG = 1 && $GOFLAGS = *-test.v* ]]`, Check: inLane(laneMain)},
}

type repository struct {
	t    *testing.T
	root string
}

var must = testkit.Must

func newRepository(t *testing.T) repository {
	for _, program := range []string{"bash", "git"} {
		if _, err := exec.LookPath(program); err != nil {
			testkit.SkipHost(t, "%s is not installed", program)
		}
	}
	r := repository{t, t.TempDir()}
	r.git("init", "-q")
	for key, value := range map[string]string{"user.name": "test", "user.email": "test@example.com", "commit.gpgsign": "false"} {
		r.git("config", key, value)
	}
	r.write(".gitignore", "/bin\n")
	r.write("bin/ran", "")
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
	o.root = r.root
	o.out = &out
	if err := runCheck(r.t.Context(), o); err != nil {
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
	o := options{only: only}
	for name := range strings.FieldsSeq(names) {
		s, _ := fakeSuites.find(name)
		o.table = append(o.table, s)
	}
	return o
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
	r.check(options{table: suites("b a").table, full: true}, "b a9", `bin/full/a\.`, success)
}

func TestRun_afterAFix(t *testing.T) {
	r := newRepository(t)
	r.check(suites("a b"), "a1 b", success)
	before := r.head()
	after := r.commit()
	r.check(suites("a b", "b"), "b", `^a +ok +`+before, `^b +ok +`+after, success)
	r.check(suites("a b new", "b"), "b", `^new +NOT RUN`, `error: .* T='new'`)
	r.check(suites("a b"), "a1", `^a +ok +`+after, success)
	r.check(suites("a b", "c"), "", `error: the check has no suite "c"`)
}

func TestRun_resumesAfterAnInterruption(t *testing.T) {
	r := newRepository(t)
	// interrupt stops a check while b hangs. The FIFO ends when b's child, which ignores SIGTERM, has been killed.
	interrupt := func(o options) {
		r.write("bin/hang-b", "")
		must(t, syscall.Mkfifo(r.path("bin/fifo"), 0o600))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o.root = r.root
		o.out = io.Discard
		done := make(chan error, 1)
		go func() { done <- runCheck(ctx, o) }()

		testkit.Until(t, "the suite to hang", func() bool { return os.Remove(r.path("bin/hanging")) == nil })
		fifo, err := os.Open(r.path("bin/fifo"))
		must(t, err)
		defer fifo.Close()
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
	// Simulate a journal whose last line was cut short.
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
	r.check(suites("skips"), "", `^skips +UNEXPECTED SKIP`, `^skips: unexpected skip of TestA: \[host\] needs root`, `error: .* T='skips'`)
	r.check(suites("stalls"), "", `^stalls +ok +\w+ +\d+s +1 `, `^stalls: no result for TestA`, success)
}

func TestRun_repeatsNothingOfCI(t *testing.T) {
	r := newRepository(t)
	r.check(suites("shared benchmark a"), "a1", "1 of 1 "+success)
	r.check(suites("shared benchmark a", "shared"), "shared", "2 of 2 "+success)
}

func TestRunDirectly_selectsAndSizesSuites(t *testing.T) {
	r := newRepository(t)
	o := options{root: r.root, table: fakeSuites, out: io.Discard}
	must(t, runDirectly(t.Context(), o, []string{"soak", "interop-test", "benchmark"}))
	t.Setenv("SIZE", "5")
	r.write("bin/fail-a", "")
	for _, names := range [][]string{{"a", "new"}, {"b", "unknown"}, nil} {
		if runDirectly(t.Context(), o, names) == nil {
			t.Errorf("%q succeeded", names)
		}
	}
	const want = "a9\nb\nshared\nbenchmark\na5\nnew5\n"
	if got, err := os.ReadFile(r.path("bin/ran")); string(got) != want {
		t.Errorf("these suites ran: %q (%v), want %q", got, err, want)
	}
}

func TestRunStage_result(t *testing.T) {
	o := options{root: newRepository(t).root, table: fakeSuites, out: io.Discard}
	for script, passes := range map[string]bool{
		"true":                                                        true,
		"false; true":                                                 false,
		skippingScript("[short] large"):                               true,
		skippingScript("[slow] large"):                                true,
		skippingScript("[inconclusive] stalled"):                      true,
		skippingScript("[suite] b: takes minutes"):                    true,
		skippingScript("[suite] a: the suite that is running"):        false,
		skippingScript("[suite] benchmark: not in the release check"): false,
		skippingScript("[suite] unknown: takes minutes"):              false,
		skippingScript("[host] needs root"):                           false,
		skippingScript("[long] set TEST_LONG"):                        false,
		skippingScript("no category"):                                 false,
	} {
		if err := runStage(t.Context(), o, suite{Name: "a", Run: script}); (err == nil) != passes {
			t.Errorf("%s: the stage returned %v", script, err)
		}
	}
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

	want := []skip{{"example.com/empty", "no tests to run"}, {"TestA", ""}, {"TestB/one", "first reason"}, {"TestB/two", "second reason"}}
	if got, err := readOutput(strings.NewReader(log), io.Discard); !slices.Equal(got.skips, want) {
		t.Errorf("got %q (%v), want %q", got.skips, err, want)
	}
}

func TestReadOutput_printsWhatNeedsAttention(t *testing.T) {
	const log = `=== RUN   TestPasses
    a_test.go:1: noise
=== RUN   TestFails/case
    a_test.go:2: wrong value
        in two lines
--- FAIL: TestFails (0.00s)
    --- FAIL: TestFails/case (0.00s)
--- PASS: TestPasses (0.00s)
=== RUN   TestStalls
    a_test.go:3: [inconclusive] stalled
--- SKIP: TestStalls (0.00s)
=== RUN   TestHangs
    a_test.go:4: last words
panic: test timed out
FAIL	example.com/a	0.1s
    indented by another program
`

	var brief strings.Builder
	got, err := readOutput(strings.NewReader(log), &brief)
	if err != nil || got.passed != 1 || got.failed != 1 || got.skipped != 1 {
		t.Errorf("got %+v (%v), want one test with each result", got, err)
	}

	for _, want := range []string{"wrong value", "in two lines", "last words", "panic:", "FAIL\texample.com/a", "another program"} {
		if !strings.Contains(brief.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &brief)
		}
	}
	if strings.Contains(brief.String(), "noise") {
		t.Errorf("the output has the log of a test that passed:\n%s", &brief)
	}

	// The release check reads the brief output of CI.
	if reparsed, _ := readOutput(strings.NewReader(brief.String()), io.Discard); !slices.Equal(reparsed.skips, got.skips) {
		t.Errorf("the brief output has the skips %q, want %q", reparsed.skips, got.skips)
	}
}

func TestCheck_singleSuiteDecidesTheResult(t *testing.T) {
	r := newRepository(t)
	single := options{table: fakeSuites, only: []string{"a"}, single: true}
	r.check(single, "a1", success)

	r.write("bin/fail-a", "")
	r.check(single, "a1", "error: not all suites have passed")
}

func TestNightly_omitsTimedSuitesAndThoseOfCI(t *testing.T) {
	if got := fakeSuites[:5].nightly(); !slices.Equal(got, []string{"b", "new"}) {
		t.Errorf("got %v, want b and new", got)
	}
}
