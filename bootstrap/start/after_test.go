package start_test

import (
	"reflect"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap/start"
)

// allEndings yields every combination of the facts.
func allEndings(yield func(start.Ending) bool) {
	var e start.Ending
	facts := reflect.ValueOf(&e).Elem()
	for bits := range 1 << facts.NumField() {
		for i := range facts.NumField() {
			facts.Field(i).SetBool(bits>>i&1 == 1)
		}
		if !yield(e) {
			return
		}
	}
}

func TestAfter_invariants(t *testing.T) {
	for e := range allEndings {
		got := start.After(e)
		hasState := e.RanBefore || e.Restored || e.DatabaseOpen

		if got == start.DiscardAndRejoin && hasState {
			t.Fatalf("discards a member that has a state: %+v", e)
		}
		if got == start.DiscardAndRejoin && e.DiscardFailed {
			t.Fatalf("repeats a deletion that has failed: %+v", e)
		}

		// The daemon reads these facts from the disk only after a refusal.
		unread := e
		unread.CanRejoin = false
		unread.Removed = false
		if !e.Refused && start.After(unread) != got {
			t.Fatalf("depends on CanRejoin or Removed without a refusal: %+v", e)
		}
	}
}

func TestAfter_cases(t *testing.T) {
	for name, c := range map[string]struct {
		ending start.Ending
		want   start.Next
	}{
		"stopped":               {start.Ending{Connected: true}, start.Exit},
		"a port is in use":      {start.Ending{Failed: true}, start.Exit},
		"rolled back":           {start.Ending{Failed: true, Healed: true, Restart: true, RanBefore: true}, start.Rejoin},
		"damaged":               {start.Ending{Failed: true, Restart: true, RanBefore: true}, start.Retry},
		"removed, autopilot":    {start.Ending{Failed: true, Connected: true, Refused: true, CanRejoin: true, Removed: true, RanBefore: true}, start.Retry},
		"removed, no autopilot": {start.Ending{Failed: true, Connected: true, Refused: true, Removed: true, RanBefore: true}, start.Exit},
		"refused before a vote": {start.Ending{Failed: true, Connected: true, Refused: true, CanRejoin: true}, start.DiscardAndRejoin},
		"refused founder":       {start.Ending{Failed: true, Connected: true, Refused: true}, start.DecideAgain},
		"refused joiner":        {start.Ending{Failed: true, Connected: true, Refused: true, Joining: true}, start.Exit},
		"refusal of Decide":     {start.Ending{Failed: true, Connected: true, Problem: true}, start.Exit},
		"failed restore":        {start.Ending{Failed: true, Connected: true, Restoring: true}, start.Exit},
		"late for a restore":    {start.Ending{Failed: true, Connected: true, Restoring: true, ClusterExists: true}, start.DecideAgain},
	} {
		if got := start.After(c.ending); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
