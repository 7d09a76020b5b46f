package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const repoRoot = "../.."

func realTable(t *testing.T) table {
	suites, err := readTable(filepath.Join(repoRoot, tableFile))
	must(t, err)
	return suites
}

func TestTable_isConsistent(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range realTable(t) {
		if seen[s.Name] || s.About == "" || !slices.Contains(groups, s.Group) {
			t.Errorf("%s needs a unique name, a description and one of the groups %v", s.Name, groups)
		}
		seen[s.Name] = true
		if _, err := os.Stat(filepath.Join(repoRoot, s.Name)); err == nil {
			t.Errorf("make %s would do nothing, because a file has that name", s.Name)
		}

		isTest := s.Group == "soak" || s.Group == "interop" || s.Check.Lane != ""
		hasLane := s.Check.Lane == laneFirst || s.Check.Lane == laneCI || slices.Contains(parallelLanes, s.Check.Lane)
		if isTest && (!hasLane || s.Check.Limit <= 0) {
			t.Errorf("%s needs a lane and a limit in the release check", s.Name)
		}

		for name := range s.Sizes {
			if !strings.Contains(s.Run, "$"+name) {
				t.Errorf("%s does not use %s", s.Name, name)
			}
		}
		for name := range s.Check.Sizes {
			if _, ok := s.Sizes[name]; !ok {
				t.Errorf("%s has no size %s", s.Name, name)
			}
		}
	}
}

var (
	testCommand  = regexp.MustCompile(`(?m)^[^#\n]*(?:go test|\.ci/race) (?:-C (\S+) )?(.*)`)
	testFunction = regexp.MustCompile(`^func (Test\w*)\(`)
	testFlag     = regexp.MustCompile(`flag\.\w+\((?:&\w+, )?"([\w-]+)"`)
	goTestFlags  = strings.Fields("count exec failfast p parallel race run short skip tags timeout v vet")
)

// Most suites run only before a release. go test passes if a pattern names a test that no longer exists.
func TestTable_commandsSelectTests(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join(repoRoot, "Makefile"))
	must(t, err)
	commands := strings.ReplaceAll(string(makefile), "$$", "$")
	for _, s := range realTable(t) {
		commands += strings.ReplaceAll(s.Run, "\\\n", " ") + "\n"
	}

	found := testCommand.FindAllStringSubmatch(commands, -1)
	if len(found) < 40 {
		t.Fatalf("only %d commands were found", len(found))
	}

	sources := testSources{}
	for _, m := range found {
		for _, problem := range sources.problems(filepath.Join(repoRoot, m[1]), strings.Fields(m[2])) {
			t.Errorf("%s in: %.200s", problem, m[0])
		}
	}
}

func TestProblems_found(t *testing.T) {
	got := testSources{}.problems(repoRoot, strings.Fields("./test/releasecheck ./gone -v -unknown -run '^Test(Problems_(found|lost)|FindSkips(|Not))$'"))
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

	tests := []string{}
	flags := slices.Clone(goTestFlags)
	for _, pkg := range packages {
		t, f := s.read(filepath.Join(dir, strings.TrimSuffix(pkg, "...")))
		tests, flags = append(tests, t...), append(flags, f...)
		if _, err := os.Stat(filepath.Join(dir, strings.TrimSuffix(pkg, "..."))); err != nil {
			problems = append(problems, pkg+" does not exist")
		}
	}

	for i, arg := range args {
		if arg == "-args" {
			break // flags of a package that the tests import
		}
		name, isFlag := strings.CutPrefix(arg, "-")
		if name, _, _ = strings.Cut(name, "="); isFlag && !slices.Contains(flags, name) {
			problems = append(problems, "no test has the flag -"+name)
		}
		if arg == "-run" && !strings.HasPrefix(args[i+1], `"$`) { // the user sets a variable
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

	// There is no top-level alternative, so expand an innermost group.
	group := innerGroup.FindStringSubmatchIndex(pattern)
	if group == nil {
		return []string{pattern}
	}
	for part := range strings.SplitSeq(pattern[group[2]:group[3]], "|") {
		for _, a := range alternatives(pattern[:group[0]] + part + pattern[group[1]:]) {
			if !slices.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}
