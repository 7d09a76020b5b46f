package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	modulePrefix = "github.com/conclave-kv/conclave/"
	// printedTimes is how many lines of its table of times a stage prints.
	printedTimes = 12
)

// recordBuilds makes the script's go commands record the CPU time of each build step in a new file.
func (s *script) recordBuilds(file string) error {
	tool, err := filepath.Abs(filepath.Join(s.dir, ".ci", "time-tool"))
	if err != nil {
		return err
	}
	file, err = filepath.Abs(file)
	if err != nil {
		return err
	}

	// The path may contain spaces, and go splits both GOFLAGS and the value of the flag.
	s.goFlags = append(s.goFlags, `"-toolexec='`+tool+`'"`)
	s.env = append(s.env, "BUILD_TIMES="+file)
	return os.WriteFile(file, nil, 0o644)
}

// reportTimes writes the table of times to a file, and prints its first lines.
func reportTimes(out io.Writer, file, buildsFile string, runs map[string]time.Duration) error {
	builds, err := os.ReadFile(buildsFile)
	if err != nil {
		return err
	}
	lines := timesTable(string(builds), runs)

	first := lines[:min(len(lines), printedTimes)]
	fmt.Fprintf(out, "\nThe slowest packages; %s has all:\n%s\n", file, strings.Join(first, ""))
	return os.WriteFile(file, []byte(strings.Join(lines, "")), 0o644)
}

// timesTable returns a heading, the total, and a line for each package, slowest first. builds is the output of .ci/time-tool.
func timesTable(builds string, runs map[string]time.Duration) []string {
	type seconds struct{ build, run float64 }
	rows := map[string]seconds{}
	add := func(pkg string, build, run float64) {
		for _, name := range []string{"(all)", rowName(pkg)} {
			rows[name] = seconds{rows[name].build + build, rows[name].run + run}
		}
	}

	for line := range strings.Lines(builds) {
		var user, system float64
		var pkg string
		if _, err := fmt.Sscan(line, &user, &system, &pkg); err != nil {
			continue // the shell also reports a killed tool there
		}
		if _, test, ok := strings.Cut(line, " ["); ok { // compiled for a test binary
			pkg = strings.TrimRight(test, "]\n")
		}
		add(pkg, user+system, 0)
	}
	for pkg, took := range runs {
		add(pkg, 0, took.Seconds())
	}

	names := slices.Sorted(maps.Keys(rows))
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(rows[b].build+rows[b].run, rows[a].build+rows[a].run)
	})

	lines := []string{"build (CPU)  run (elapsed)  package\n"}
	for _, name := range names {
		lines = append(lines, fmt.Sprintf("%10.1fs %13.1fs  %s\n", rows[name].build, rows[name].run, name))
	}
	return lines
}

// rowName returns the directory of a package or test binary. Packages of other projects share one row.
func rowName(pkg string) string {
	dir, ours := strings.CutPrefix(pkg, modulePrefix)
	if !ours {
		return "(dependencies)"
	}
	return strings.TrimSuffix(dir, ".test")
}
