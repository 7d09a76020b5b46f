package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const top = "../.."

// dryRun returns the commands of a make run in the repository.
func dryRun(t *testing.T, args ...string) string {
	t.Helper()
	needMake(t)
	if _, err := os.Stat(filepath.Join(top, ".git")); err != nil {
		t.Skip("the Makefile needs a Git checkout")
	}
	cmd := exec.Command("make", append([]string{"--dry-run", "--silent"}, args...)...)
	cmd.Dir, cmd.Env = top, append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return strings.ReplaceAll(string(out), "\\\n", " ")
}

func realSuites(t *testing.T) []string {
	_, list, _ := strings.Cut(dryRun(t, "release-check"), "-only ''")
	return strings.Fields(list)
}

func TestTables_agreeWithTheMakefile(t *testing.T) {
	names := realSuites(t)
	sizes, err := readSuites(filepath.Join(top, suitesFile))
	must(t, err)
	makefile, err := os.ReadFile(filepath.Join(top, "Makefile"))
	must(t, err)
	lanes := map[string]time.Duration{}
	for name, s := range sizes {
		lanes[s.lane] += s.estimate
		if !slices.Contains(names, name) {
			t.Errorf("%s: the Makefile has no suite %s", suitesFile, name)
		}
		for _, v := range s.variables {
			if variable, _, _ := strings.Cut(v, "="); !strings.Contains(string(makefile), "$("+variable+")") {
				t.Errorf("%s: the Makefile does not use %s", suitesFile, variable)
			}
		}
	}
	// The lane low gets about half of its processor time while the others wait.
	if total := lanes[laneFirst] + max(lanes[laneMain], lanes[laneWaits]) + lanes[laneLow]/2; total > 2*time.Hour {
		t.Errorf("the release check is estimated at %v: make a suite smaller", total)
	}
	expected, err := readExpectedSkips(filepath.Join(top, skipsFile))
	must(t, err)
	for _, e := range expected {
		for _, name := range e.suites {
			if name != "*" && !slices.Contains(names, name) {
				t.Errorf("%s: the Makefile has no suite %s", skipsFile, name)
			}
		}
	}
}

var (
	testCommand  = regexp.MustCompile(`(?m)^(?:cd (\S+) && )?(?:\w+=\S* )*(?:go test|\S*\.ci/race) (.*)`)
	testFunction = regexp.MustCompile(`^func (Test\w*)\(`)
	testFlag     = regexp.MustCompile(`flag\.\w+\((?:&\w+, )?"([\w-]+)"`)
	goTestFlags  = strings.Fields("count exec failfast p parallel race run short skip tags timeout v vet")
)

// Most suites run only before a release. go test passes if a pattern names a test that no longer exists.
func TestMakefile_commandsSelectTests(t *testing.T) {
	commands := dryRun(t, append(realSuites(t), "recording", "screenshots", "snapshots", "reference", "manifests")...) +
		dryRun(t, "race", "race-interop", "grpc-go", "interop-tagged", "interop_tests=$(interop_skipped_in_ci)")
	found := testCommand.FindAllStringSubmatch(commands, -1)
	if len(found) < 40 {
		t.Fatalf("only %d commands were found", len(found))
	}
	sources := testSources{}
	for _, m := range found {
		for _, problem := range sources.problems(filepath.Join(top, m[1]), strings.Fields(m[2])) {
			t.Errorf("%s in: %.200s", problem, m[0])
		}
	}
}

func TestProblems_found(t *testing.T) {
	got := testSources{}.problems(top, strings.Fields("./test/releasecheck ./gone -v -unknown -run '^Test(Problems_(found|lost)|FindSkips(|Not))$'"))
	want := []string{"./gone does not exist", "no test has the flag -unknown", "no test matches ^TestFindSkipsNot$", "no test matches ^TestProblems_lost$"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// testSources caches the names of the tests and flags in each directory.
type testSources map[string]struct{ tests, flags []string }

func (s testSources) read(dir string) (tests, flags []string) {
	names, ok := s[dir]
	if !ok {
		files, _ := filepath.Glob(filepath.Join(dir, "*_test.go"))
		for _, file := range files {
			text, _ := os.ReadFile(file) // its names are then reported as missing
			for line := range strings.Lines(string(text)) {
				if !strings.HasPrefix(line, "func Test") && !strings.Contains(line, "flag.") {
					continue // much faster than the patterns
				}
				if m := testFunction.FindStringSubmatch(line); m != nil {
					names.tests = append(names.tests, m[1])
				} else if m := testFlag.FindStringSubmatch(line); m != nil {
					names.flags = append(names.flags, m[1])
				}
			}
		}
		s[dir] = names
	}
	return names.tests, names.flags
}

// problems lists the packages, flags and tests that the arguments of go test name, and that do not exist.
func (s testSources) problems(dir string, args []string) (problems []string) {
	packages := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg != "." && !strings.HasPrefix(arg, "./") })
	if len(packages) == 0 {
		packages = []string{"."}
	}
	tests, flags := []string{}, slices.Clone(goTestFlags)
	for _, pkg := range packages {
		t, f := s.read(filepath.Join(dir, strings.TrimSuffix(pkg, "...")))
		tests, flags = append(tests, t...), append(flags, f...)
		if _, err := os.Stat(filepath.Join(dir, strings.TrimSuffix(pkg, "..."))); err != nil {
			problems = append(problems, pkg+" does not exist")
		}
	}
	for i, arg := range args {
		name, isFlag := strings.CutPrefix(arg, "-")
		if name, _, _ = strings.Cut(name, "="); isFlag && !slices.Contains(flags, name) {
			problems = append(problems, "no test has the flag -"+name)
		}
		if arg == "-run" || arg == "-skip" {
			for _, pattern := range alternatives(strings.Trim(args[i+1], "'")) {
				if !slices.ContainsFunc(tests, regexp.MustCompile(pattern).MatchString) {
					problems = append(problems, "no test matches "+pattern)
				}
			}
		}
	}
	return problems
}

var innerGroup = regexp.MustCompile(`\(([^()]*)\)`)

// alternatives expands a(b|c)|d to ab, ac and d.
func alternatives(pattern string) (all []string) {
	depth := 0
	for i, r := range pattern {
		switch {
		case r == '(':
			depth++
		case r == ')':
			depth--
		case r == '|' && depth == 0:
			return append(alternatives(pattern[:i]), alternatives(pattern[i+1:])...)
		}
	}
	at := innerGroup.FindStringSubmatchIndex(pattern)
	if at == nil {
		return []string{pattern}
	}
	for part := range strings.SplitSeq(pattern[at[2]:at[3]], "|") {
		for _, a := range alternatives(pattern[:at[0]] + part + pattern[at[1]:]) {
			if !slices.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}
