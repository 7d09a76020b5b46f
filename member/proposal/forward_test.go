package proposal

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
)

// fakeSender returns the given responses one after the other, and counts the calls.
type fakeSender struct {
	results []error
	calls   int
}

func (a *fakeSender) send() error {
	a.calls++
	return a.results[min(a.calls, len(a.results))-1]
}

var errRemoteNotLeader = &mesh.CallError{Code: CodeNotLeader, Text: "not the leader of that term"}

// A failed forward may be proposed elsewhere only if it certainly was not delivered. After a lost connection the batch may be
// in the leader's log, and no later error rules that out.
func TestResend_definiteOrNot(t *testing.T) {
	lost := fmt.Errorf("%w: 2", mesh.ErrConnectionLost)
	unreachable := fmt.Errorf("%w: 2", mesh.ErrUnreachable)

	for name, c := range map[string]struct {
		answers  []error
		same     int  // how often the leader is still the same
		definite bool // the batch certainly was not proposed
		taken    bool // the leader accepted the batch
	}{
		"taken":                      {answers: []error{nil}, taken: true},
		"unreachable":                {answers: []error{unreachable}, same: 9, definite: true},
		"busy":                       {answers: []error{mesh.ErrBusy}, same: 9, definite: true},
		"refused":                    {answers: []error{errRemoteNotLeader}, same: 9, definite: true},
		"answered with another code": {answers: []error{&mesh.CallError{Code: 99}}, same: 9},
		"lost, leader gone":          {answers: []error{lost}},
		"lost, then unreachable":     {answers: []error{lost, unreachable}, same: 3},
		"lost, then refused":         {answers: []error{lost, errRemoteNotLeader}, same: 3},
		"lost, then busy":            {answers: []error{lost, mesh.ErrBusy}, same: 3},
		"lost, unreachable, taken":   {answers: []error{lost, unreachable, nil}, same: 9, taken: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := &fakeSender{results: c.answers}
			err := forwardWithRetry(context.Background(), a.send, func() bool { c.same--; return c.same >= 0 })
			if c.taken != (err == nil) || c.definite != errors.Is(err, raftstore.ErrNotLeader) {
				t.Fatalf("after %d attempts: %v", a.calls, err)
			}
		})
	}
}

// Retries stop when the request times out.
func TestResend_endsWithContext(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	a := &fakeSender{results: []error{mesh.ErrConnectionLost}}
	err := forwardWithRetry(ctx, func() error {
		if a.calls == 2 {
			cancel()
		}
		return a.send()
	}, func() bool { return true })
	if err == nil || errors.Is(err, raftstore.ErrNotLeader) {
		t.Fatalf("got %v", err)
	}
}

// The leader accepts a batch once in a term, unless it certainly could not propose it.
func TestForwardDedup_once(t *testing.T) {
	var f forwardDedup
	expect := func(origin, term, batch uint64, want acceptance) {
		t.Helper()
		if got := f.acceptBatch(origin, term, batch, never); got != want {
			t.Fatalf("batch %d of %d in term %d: %d, want %d", batch, origin, term, got, want)
		}
	}

	expect(1, 5, 100, acceptedNow)
	expect(1, 5, 100, acceptedBefore)
	expect(2, 5, 100, acceptedNow) // a batch of another member is a different one
	f.release(1, 5, 100)
	expect(1, 5, 100, acceptedNow)

	expect(1, 5, 98, acceptedNow) // batches overtake each other
	expect(1, 5, 98, acceptedBefore)
	expect(1, 5, 100, acceptedBefore)

	expect(1, 6, 100, acceptedNow)
	// A late batch from an earlier term changes nothing in this one.
	expect(1, 5, 101, acceptedMaybe)
	f.release(1, 5, 100)
	expect(1, 6, 100, acceptedBefore)
}

// No batch is accepted twice, however many follow it.
func TestForwardDedup_neverTwice(t *testing.T) {
	for _, first := range []uint64{1, math.MaxUint64 - 10} { // ids may wrap around
		var f forwardDedup
		for i := range uint64(3 * dedupWindow) {
			if got := f.acceptBatch(1, 5, first+i, never); got != acceptedNow {
				t.Fatalf("batch %d: %d", i, got)
			}
		}
		for i := range uint64(3 * dedupWindow) {
			if f.acceptBatch(1, 5, first+i, never) == acceptedNow {
				t.Fatalf("batch %d was accepted twice", i)
			}
		}

		if got := f.acceptBatch(1, 5, first+20*dedupWindow, never); got != acceptedNow {
			t.Fatalf("a batch far ahead: %d", got)
		}
		if got := f.acceptBatch(1, 5, first+20*dedupWindow-5, never); got != acceptedNow {
			t.Fatalf("a batch that was overtaken by it: %d", got)
		}
		if f.acceptBatch(1, 5, first+3*dedupWindow-1, never) == acceptedNow {
			t.Fatal("a batch from before the jump was accepted twice")
		}
	}
}

// A restarted origin begins with another id. So late batches of its earlier run are still
// distinguished.
func TestForwardDedup_runs(t *testing.T) {
	var f forwardDedup
	runs := []uint64{1 << 60, 3, 1 << 40, math.MaxUint64 - 1<<50}
	for _, first := range runs {
		if f.acceptBatch(1, 5, first, never) != acceptedNow || f.acceptBatch(1, 5, first+1, never) != acceptedNow {
			t.Fatalf("run at %x was not accepted", first)
		}
	}

	for _, first := range runs {
		if f.acceptBatch(1, 5, first, never) != acceptedBefore {
			t.Fatalf("run at %x was accepted twice", first)
		}
	}

	// IDs that are far apart count as separate runs, and only a bounded number of runs is remembered.
	for i := range uint64(20) {
		f.acceptBatch(1, 5, i*(7<<55), never)
	}
	if n := len(f.origins[1]); n > maxRunsPerOrigin {
		t.Fatalf("%d runs are remembered", n)
	}
}

func never() bool { return false }

// A refusal is definite, so the leader must not refuse a batch that it has accepted over an earlier connection.
func TestForwardDedup_stale(t *testing.T) {
	var f forwardDedup
	stale := func() bool { return true }

	if got := f.acceptBatch(1, 5, 100, stale); got != refusedAsStale {
		t.Fatalf("a stale batch: %d", got)
	}
	if got := f.acceptBatch(1, 5, 100, never); got != acceptedNow {
		t.Fatalf("the batch after its clients were checked again: %d", got)
	}
	if got := f.acceptBatch(1, 5, 100, stale); got != acceptedBefore {
		t.Fatalf("a late copy of the stale batch: %d", got)
	}
}
