//go:build linux

package robustness

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/conclave-kv/conclave/test/external/robustness/rig"
)

// An outcome is the result of one check in one round. Of those that ran, a greater one is worse.
type outcome int

const (
	outcomeNotRun outcome = iota
	outcomePass
	outcomeTimeout
	outcomeFailure
)

var (
	errNotRun  = errors.New("not run")
	errTimeout = errors.New("the search exceeded its time or memory limit")
)

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return outcomePass
	case errors.Is(err, errNotRun):
		return outcomeNotRun
	case errors.Is(err, errTimeout):
		return outcomeTimeout
	}
	return outcomeFailure
}

// A table collects the finished rounds of one workload.
type table struct {
	name   string
	checks []string

	mu     sync.Mutex
	rounds []*round
	failed map[string]int // by fault
}

func newTable(name string, checks []string) *table {
	return &table{name: name, checks: checks, failed: map[string]int{}}
}

func (t *table) add(r *round, failed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rounds = append(t.rounds, r)
	if failed {
		t.failed[r.fault.Name]++
	}
}

// outcomes counts the rounds by the outcome of a check.
func (t *table) outcomes(check string) map[outcome]int {
	counts := map[outcome]int{}
	for _, r := range t.rounds {
		counts[r.outcomes[check]]++
	}
	return counts
}

func (t *table) checkTimeouts() (err error) {
	for _, check := range t.checks {
		if n := t.outcomes(check)[outcomeTimeout]; n*100 > len(t.rounds)*maxTimeoutPercent {
			err = errors.Join(err, fmt.Errorf("%s timed out in %d of %d rounds; the limit is %d%%", check, n, len(t.rounds), maxTimeoutPercent))
		}
	}
	return err
}

func (t *table) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s: %d rounds\n\nCHECK\tPASSED\tFAILED\tTIMED OUT\tNOT RUN\n", t.name, len(t.rounds))
	for _, check := range t.checks {
		n := t.outcomes(check)
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", check, n[outcomePass], n[outcomeFailure], n[outcomeTimeout], n[outcomeNotRun])
	}

	sizes := map[string][]int{}
	totals := map[string]int{}
	for _, r := range t.rounds {
		sizes[r.fault.Name] = append(sizes[r.fault.Name], r.members)
		for name, n := range r.totals {
			totals[name] += n
		}
	}

	fmt.Fprint(w, "\nFAULT\tROUNDS\t1 MEMBER\t3 MEMBERS\t5 MEMBERS\tFAILED\n")
	for _, fault := range slices.Sorted(maps.Keys(sizes)) {
		n := map[int]int{}
		for _, size := range sizes[fault] {
			n[size]++
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\n", fault, len(sizes[fault]), n[1], n[3], n[5], t.failed[fault])
	}

	fmt.Fprintln(w)
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		fmt.Fprintf(w, "%s\t%d\n", name, totals[name])
	}

	w.Flush()
	return b.String()
}

func TestTable_timeoutsAreNotPasses(t *testing.T) {
	results := newTable("Test", []string{"search"})
	add := func(err error) {
		results.add(&round{members: 3, fault: rig.Fault{Name: "kill"}, outcomes: map[string]outcome{"search": outcomeOf(err)}}, false)
	}

	for range 48 {
		add(nil)
	}
	add(errNotRun)
	add(errTimeout)
	if err := results.checkTimeouts(); err != nil {
		t.Errorf("one timeout in 50 rounds: %v", err)
	}

	add(errTimeout)
	if results.checkTimeouts() == nil {
		t.Error("two timeouts in 51 rounds are accepted")
	}

	got := strings.Join(strings.Fields(results.String()), " ")
	for _, row := range []string{"search 48 0 2 1", "kill 51 0 51 0 0"} {
		if !strings.Contains(got, row) {
			t.Errorf("no row %q in%s", row, results)
		}
	}
}
