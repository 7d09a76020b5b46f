package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"
)

// tableFile defines the suites, and describes their fields and the lanes.
const tableFile = "test/releasecheck/suites.yaml"

const (
	laneFirst = "first"
	laneMain  = "main"
	laneWaits = "waits"
	laneLow   = "low"
	laneCI    = "ci"
)

// suitesOfCI is the name that selects all suites of laneCI.
const suitesOfCI = "interop-test"

var (
	parallelLanes = []string{laneMain, laneWaits, laneLow}
	groups        = []string{"soak", "interop", "bench", "record", "other"}
)

type table []suite

type suite struct {
	Name, Group, About, Run string
	Sizes                   map[string]string
	Check                   plan
}

// A plan is how the release check runs a suite. Without a lane, it does not.
type plan struct {
	Lane  string
	Limit time.Duration
	Sizes map[string]string
}

func readTable(path string) (table, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	decoder := yaml.NewDecoder(file)
	decoder.KnownFields(true)
	var t table
	if err := decoder.Decode(&t); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

func (t table) find(name string) (suite, bool) {
	for _, s := range t {
		if s.Name == name {
			return s, true
		}
	}
	return suite{}, false
}

// nightly returns the names of the suites for the nightly workflow. Those of laneFirst measure time or need a
// whole machine, so a shared runner would fail them by chance. Those of laneCI run for each change.
func (t table) nightly() (names []string) {
	for _, s := range t {
		if slices.Contains(parallelLanes, s.Check.Lane) {
			names = append(names, s.Name)
		}
	}
	return names
}

// selectedBy returns the suites for the name of a suite, of a group, or suitesOfCI.
func (t table) selectedBy(name string) (selected []suite) {
	for _, s := range t {
		inCI := name == suitesOfCI && s.Check.Lane == laneCI
		if name == s.Name || name == s.Group || inCI {
			selected = append(selected, s)
		}
	}
	return selected
}

// list prints the suites for make help.
func (t table) list(out io.Writer) {
	for _, group := range groups {
		fmt.Fprintf(out, "\nSuites: %s (each is also a target)\n", group)
		for _, s := range t.selectedBy(group) {
			fmt.Fprintf(out, "  %-20s %s\n", s.Name, s.About)
		}
	}
}

// assignments returns sizes in the form of environment variables.
func assignments(sizes map[string]string) (env []string) {
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		env = append(env, name+"="+sizes[name])
	}
	return env
}
