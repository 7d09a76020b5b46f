//go:build linux

package lifecycle_test

import (
	"flag"
	"fmt"
	"strings"
	"sync"
	"testing"
)

const (
	// sequencesPerRun is the number of random sequences in which an action must run once, on average.
	sequencesPerRun = 15
	// largeSample is the number of random sequences from which that average is checked.
	largeSample = 300
)

// requiredRuns returns how often each action must run with the current flags.
func requiredRuns() int {
	selectsSubtests := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	switch {
	case !includesLongRegressions() || selectsSubtests:
		return 0
	case *sequences >= largeSample && *favor == "":
		return *sequences / sequencesPerRun
	}
	return 1
}

// coverage counts the steps of finished sequences.
type coverage struct {
	mu                           sync.Mutex
	runs                         map[string]int // by the name of the action
	sequences, steps, violations int
}

func (c *coverage) add(r result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs == nil {
		c.runs = map[string]int{}
	}
	for _, st := range r.steps {
		c.runs[st.name]++
	}
	c.sequences++
	c.steps += len(r.steps)
	if r.violation != nil {
		c.violations++
	}
}

// check logs the counts, and fails the test if an action ran less often than required.
func (c *coverage) check(t *testing.T, required int) {
	var table strings.Builder
	for _, a := range actions {
		fmt.Fprintf(&table, "\n%5d %s", c.runs[a.name], a.name)
		if c.runs[a.name] < required {
			t.Errorf("%s ran %d times, want at least %d: check its precondition and weight", a.name, c.runs[a.name], required)
		}
	}
	t.Logf("%d sequences, %d steps, %d violations, required runs of each action: %d%s",
		c.sequences, c.steps, c.violations, required, &table)
}

// A few seeds cannot reach every action, so a short run relies on the long regression sequences.
func TestLongRegressions_containEveryAction(t *testing.T) {
	var listed coverage
	for name, text := range longRegressions {
		parsed, err := parseSequence(text)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		listed.add(result{steps: parsed})
	}
	for _, a := range actions {
		if listed.runs[a.name] == 0 {
			t.Errorf("no sequence in longRegressions contains %s: add it to one", a.name)
		}
	}
}
