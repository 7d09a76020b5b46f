//go:build linux

package robustness

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// TestValidators_falsifiedHistory changes one thing in a real history, and requires that the check
// for that guarantee rejects it. Each case starts from the saved report.
func TestValidators_falsifiedHistory(t *testing.T) {
	r := &round{members: 1, dir: t.TempDir(), outcomes: map[string]outcome{}}
	if err := recordHistory(t, r, profiles[0], 400).save(r.dir); err != nil {
		t.Fatal(err)
	}

	// Only linearization decides whether the other two validators run.
	illegal := map[string]outcome{checkLinearization: outcomeFailure, checkWatch: outcomeNotRun, checkSerializable: outcomeNotRun}
	for _, c := range []struct {
		name    string
		falsify func(*testing.T, *history)
		want    map[string]outcome // all other checks pass
		message string
	}{
		{"unchanged", func(*testing.T, *history) {}, nil, ""},
		{"stale read", staleRead, illegal, "illegal"},
		{"lost write", lostWrite, illegal, "illegal"},
		{"changed long value", changedLongValue, illegal, "illegal"},
		{"dropped event", droppedEvent, map[string]outcome{checkWatch: outcomeFailure}, "broke Reliable"},
		{"doubled event", doubledEvent, map[string]outcome{checkWatch: outcomeFailure}, "broke Unique"},
		{"wrong read at a revision", wrongReadAtRevision, map[string]outcome{checkSerializable: outcomeFailure}, "didn't match"},
		{"no watches", withoutWatches, map[string]outcome{checkWatch: outcomeNotRun}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := mustLoad(t, r.dir)
			c.falsify(t, h)
			v := h.validate(searchLimits)

			for check, err := range v.results {
				want, listed := c.want[check]
				if !listed {
					want = outcomePass
				}
				explained := want != outcomeFailure || strings.Contains(fmt.Sprint(err), c.message)
				if outcomeOf(err) != want || !explained {
					t.Errorf("%s: got %v, want outcome %d with %q", check, err, want, c.message)
				}
			}
		})
	}

	t.Run("early expiry", func(t *testing.T) {
		h := mustLoad(t, r.dir)
		for id := range h.NotBefore {
			h.NotBefore[id] += time.Hour
		}
		if _, err := h.expiries(); outcomeOf(err) != outcomeFailure {
			t.Errorf("got %v, want a failure", err)
		}
	})

	t.Run("no log", func(t *testing.T) {
		h := mustLoad(t, r.dir)
		h.Log = nil
		h.Reports = []report.ClientReport{{KeyValue: h.Reports[0].KeyValue[:1]}} // the read of the empty store
		if v := h.validate(searchLimits); v.results[checkLinearization] != nil || v.results[checkWatch] == nil || v.results[checkSerializable] == nil {
			t.Errorf("got %v, want only linearization to pass", v.results)
		}
	})

	t.Run("limits", func(t *testing.T) {
		for _, l := range []limits{{time: 10 * time.Millisecond, heap: searchLimits.heap}, {time: time.Hour}} {
			h := mustLoad(t, r.dir)
			endlessSearch(t, h)
			if v := h.validate(l); outcomeOf(v.results[checkLinearization]) != outcomeTimeout || v.results[checkWatch] == nil {
				t.Errorf("%+v: got %v, want a timeout", l, v.results)
			}
		}
	})

	t.Run("timeline", func(t *testing.T) {
		h := mustLoad(t, r.dir)
		lostWrite(t, h)
		if err := h.validate(searchLimits).save(r.dir); err != nil {
			t.Fatal(err)
		}
		if page, err := os.ReadFile(filepath.Join(r.dir, timelineFile)); err != nil || !strings.Contains(string(page), "forgotten") {
			t.Errorf("the timeline does not show the lost write (error %v)", err)
		}
	})
}

// A transaction leaves the search only if it failed and the log lacks its put.
func TestKnownOutcomes_putAndDelete(t *testing.T) {
	txn := func(value string) model.EtcdRequest {
		return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{
			{Type: model.PutOperation, Put: model.PutOptions{Key: "a", Value: model.ToValueOrHash(value)}},
			{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: "b"}},
		}}}
	}

	for _, c := range []struct {
		value, failure string
		kept           int
	}{
		{"logged", "timeout", 1},
		{"missing", "timeout", 0},
		{"missing", "", 1},
	} {
		h := &history{Log: []model.EtcdRequest{txn("logged")}}
		addClient(h, porcupine.Operation{Input: txn(c.value), Output: model.MaybeEtcdResponse{Error: c.failure}})
		if kept := len(h.withKnownOutcomes()[0].KeyValue); kept != c.kept {
			t.Errorf("%+v: kept %d operations", c, kept)
		}
	}
}

func mustLoad(t *testing.T, dir string) *history {
	t.Helper()
	h, err := loadHistory(dir)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// earliest returns the first successful operation that matches. To reject a history, the search has
// to try every order of the operations before the falsified one.
func earliest(t *testing.T, h *history, matches func(*porcupine.Operation) bool) (found *porcupine.Operation) {
	t.Helper()
	for op := range h.operations {
		if responseOf(op).Error == "" && (found == nil || op.Call < found.Call) && matches(op) {
			found = op
		}
	}
	if found == nil {
		t.Fatal("the history has no suitable operation")
	}
	return found
}

func isPut(op *porcupine.Operation) bool {
	request := requestOf(op)
	return len(putsOf(request)) > 0 && len(request.Txn.Conditions) == 0
}

// staleRead answers a read from the empty store, although a write was acknowledged before it began.
func staleRead(t *testing.T, h *history) {
	write := earliest(t, h, isPut)
	read := earliest(t, h, func(op *porcupine.Operation) bool {
		r := requestOf(op).Range
		return r != nil && r.Revision == 0 && op.Call > write.Return
	})
	empty, err := model.NewReplay(h.Log).StateForRevision(1)
	if err != nil {
		t.Fatal(err)
	}
	_, read.Output = empty.Step(requestOf(read))
}

// addClient adds an operation by a client of its own.
func addClient(h *history, op porcupine.Operation) {
	for other := range h.operations {
		op.ClientId = max(op.ClientId, other.ClientId+1)
	}
	h.Reports = append(h.Reports, report.ClientReport{KeyValue: []porcupine.Operation{op}})
}

// lostWrite adds an acknowledged put that left no trace: another write got its revision.
func lostWrite(t *testing.T, h *history) {
	op := *earliest(t, h, isPut)
	put := model.EtcdOperation{Type: model.PutOperation, Put: model.PutOptions{Key: "forgotten", Value: model.ToValueOrHash("1")}}
	op.Input = model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{put}}}
	op.Output = model.MaybeEtcdResponse{EtcdResponse: model.EtcdResponse{
		Txn: &model.TxnResponse{Results: make([]model.EtcdOperationResult, 1)}, Revision: responseOf(&op).Revision,
	}}
	addClient(h, op)
}

// endlessSearch adds 60 concurrent operations without an effect to an invalid history.
func endlessSearch(t *testing.T, h *history) {
	lostWrite(t, h)
	first := h.Reports[0].KeyValue[0]
	for range 60 {
		addClient(h, first)
	}
}

func changedLongValue(t *testing.T, h *history) {
	read := earliest(t, h, func(op *porcupine.Operation) bool {
		r := responseOf(op).Range
		return r != nil && requestOf(op).Range.Revision == 0 && len(r.KVs) > 0 && r.KVs[0].Value.Hash != 0
	})
	responseOf(read).Range.KVs[0].Value.Hash++
}

// wrongReadAtRevision changes a read of an earlier revision, which linearization does not examine.
func wrongReadAtRevision(t *testing.T, h *history) {
	read := earliest(t, h, func(op *porcupine.Operation) bool {
		r := requestOf(op).Range
		response := responseOf(op)
		return r != nil && r.Revision != 0 && r.Revision < response.Revision && len(response.Range.KVs) > 0
	})
	responseOf(read).Range.KVs[0].Value = model.ToValueOrHash("another")
}

// middleResponse returns a watch response with events that is between two others with events.
func middleResponse(t *testing.T, h *history) *model.WatchResponse {
	t.Helper()
	for _, r := range h.Reports {
		for _, watch := range r.Watch {
			var found []*model.WatchResponse
			for i := range watch.Responses {
				if len(watch.Responses[i].Events) > 0 {
					found = append(found, &watch.Responses[i])
				}
			}
			if len(found) >= 3 {
				return found[1]
			}
		}
	}
	t.Fatal("the history has no watch with three responses")
	return nil
}

func droppedEvent(t *testing.T, h *history) {
	r := middleResponse(t, h)
	r.Events = r.Events[1:]
}

func doubledEvent(t *testing.T, h *history) {
	r := middleResponse(t, h)
	r.Events = slices.Insert(r.Events, 0, r.Events[0])
}

func withoutWatches(_ *testing.T, h *history) {
	for i := range h.Reports {
		h.Reports[i].Watch = nil
	}
}
