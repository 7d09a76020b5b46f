package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const repoRoot = "../.."

// After a change of the code, update the patch so that it plants the same bug.
func TestPatches_apply(t *testing.T) {
	names, err := patchNames("testdata")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range names {
		p, err := readPatch("testdata", name)
		if err == nil {
			_, err = p.apply(repoRoot)
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}

		for _, try := range p.selectors {
			topLevel, _, _ := strings.Cut(try.run, "/")
			if !slices.ContainsFunc(testsOf(t, try.pkg), regexp.MustCompile(topLevel).MatchString) {
				t.Errorf("%s: no test of %s matches %q", name, try.pkg, try.run)
			}
		}
	}
}

var testFunc = regexp.MustCompile(`\nfunc (Test\w+)`)

func testsOf(t *testing.T, pkg string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(repoRoot, pkg, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range testFunc.FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
	}
	return names
}

func TestParsePatch_invalid(t *testing.T) {
	const header, diff = "Bug: b\nTry: ./p\n", "+++ b/p/p.go\n@@ -1 +1 @@\n"
	for text, want := range map[string]string{
		"Bug: b\n" + diff + "-a\n":                          "needs a Bug line, a Try line",
		"Bug: b\nTry: -run X\n" + diff + "-a\n":             "does not name a package",
		header + diff + " a\n":                              "exactly one line",
		header + diff + "-a\n-b\n":                          "exactly one line",
		header + diff + "-a\n@@ -5 +5 @@\n+b\n":             "exactly one hunk",
		header + "+++ b/p/p_test.go\n@@ -1 +1 @@\n-a\n+b\n": "must not change a test",
	} {
		if _, err := parsePatch(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestReadEvents_noVerdict(t *testing.T) {
	const started, passed = `{"Action":"run","Test":"TestA"}`, `{"Action":"pass","Test":"TestA"}`
	exit := errors.New("exit status 1")
	for _, c := range []struct {
		events string
		exit   error
		want   string
	}{
		{started + `{"Action":"output","Test":"TestA","Output":"panic: test timed out after 10m0s\n"}`, exit, "timed out"},
		{started + passed, exit, "outside of a test"},
		{started + `{"Action":"skip","Test":"TestA"}`, nil, "no test ran"},
	} {
		if _, err := readEvents([]byte(c.events), c.exit); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.events, err, c.want)
		}
	}
}

const (
	toyCode  = "package main\n\nconst answer = 42\n\nfunc main() { println(answer) }\n"
	toyTests = `package main

import (
	"os"
	"os/exec"
	"testing"
)

func TestWeak(t *testing.T) {}

func TestBroken(t *testing.T) { t.Fail() }

func TestFlaky(t *testing.T) {
	if os.Mkdir("failed-once", 0o700) == nil {
		t.Fail()
	}
}

func TestCrash(t *testing.T) {
	if answer != 42 {
		os.Exit(3)
	}
}

func TestProgram(t *testing.T) {
	if out, _ := exec.Command("go", "run", ".").CombinedOutput(); string(out) != "42\n" {
		t.Fail()
	}
}
`
)

// The command runs on a small module, with one patch for each result.
func TestRun_results(t *testing.T) {
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "it only runs the go command, one call after the other")
	const change = "-const answer = 42\n+const answer = 41\n"
	cases := []struct{ name, tries, hunk, row, log string }{
		{"built", "./toy -run Weak\nTry: ./toy -run Program", change, "toy TestProgram yes", ""},
		{"crash", "./toy -run Weak|Crash -test.short", change, "toy TestCrash no", ""},
		{"weak", "./toy -run Weak", change, "SURVIVED", "no test fails"},
		{"broken", "./toy -run Broken", change, "ERROR", "TestBroken also fails without the bug"},
		{"flaky", "./toy -run Flaky", change, "ERROR", "TestFlaky failed once"},
		{"invalid", "./toy", "-const answer = 42\n", "ERROR", "does not compile"},
		{"outdated", "./toy", "-answer = 42\n", "ERROR", "matches 0 places"},
	}

	files := map[string]string{"go.mod": "module toy\n\ngo 1.26\n", "toy/toy.go": toyCode, "toy/toy_test.go": toyTests}
	for _, c := range cases {
		files[filepath.Join(patchDir, c.name+".patch")] = "Bug: b\nTry: " + c.tries + "\n+++ b/toy/toy.go\n@@ -3 +3 @@\n" + c.hunk
	}

	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	var table, log strings.Builder
	if err := run(t.Context(), options{root: root, table: &table, log: &log}); err == nil {
		t.Error("the command succeeded although bugs were not caught")
	}

	rows := strings.Join(strings.Fields(table.String()), " ")
	for _, c := range cases {
		if !strings.Contains(rows, c.name+" "+c.row) || !strings.Contains(log.String(), c.log) {
			t.Errorf("%s: want %q in the table and %q in the log", c.name, c.row, c.log)
		}
	}

	if code, err := os.ReadFile(filepath.Join(root, "toy", "toy.go")); err != nil || string(code) != toyCode {
		t.Errorf("the working tree has changed: %v", err)
	}
	if t.Failed() {
		t.Log(table.String(), log.String())
	}
}
