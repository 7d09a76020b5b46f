package shares

import (
	"fmt"
	"testing"
)

// Two callers have half each, also while the member itself writes.
func TestTally_equalShares(t *testing.T) {
	var tally Tally
	tally.Add(flowOf(1), 60)
	tally.Add(flowOf(2), 40)
	tally.Add(Flow{}, 1)
	if !tally.Above(flowOf(1)) || tally.Above(flowOf(2)) {
		t.Errorf("above an equal share: the greater one %v, the other %v", tally.Above(flowOf(1)), tally.Above(flowOf(2)))
	}
}

// A flood from callers beyond the bound counts for all of them.
func TestTally_manyCallers(t *testing.T) {
	var tally Tally
	for n := range maxTally {
		tally.Add(flowOf(n), 1)
	}
	tally.Add(flowOf(maxTally), 1000)
	if !tally.Above(flowOf(maxTally)) || !tally.Above(flowOf(maxTally+1)) || tally.Above(flowOf(0)) || len(tally.counts) > maxTally+1 {
		t.Errorf("a flood beyond %d callers is not found", maxTally)
	}
}

// The other prefixes of a caller go on beside its flood, but not so far that they become one.
func TestTally_prefixes(t *testing.T) {
	var tally Tally
	events := Flow{user(1), "/events/"}
	tally.Add(events, 1000)
	others := 0
	for ; others < 1000 && !tally.Above(Flow{user(1), fmt.Sprint(others)}); others++ {
		if !tally.Above(events) {
			t.Fatal("the flood is not above")
		}
		tally.Add(Flow{user(1), fmt.Sprint(others)}, 1)
	}
	if others != 1000/floodTimes {
		t.Errorf("other prefixes got %d beside a flood of 1000", others)
	}
}
