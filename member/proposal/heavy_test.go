package proposal

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/raftstore/fsm"

	"github.com/conclave-kv/conclave/member/shares"
)

// A request that takes long to apply keeps its slot until the outcome is known, even if its client has
// canceled it.
func TestHeavy_releasedWithTheOutcome(t *testing.T) {
	p := newTestProposer(t)
	first := newWaiter()
	second := newWaiter()
	if err := p.acquireHeavy(t.Context(), shares.Flow{}, first); err != nil {
		t.Fatal(err)
	}

	first.abandon()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.acquireHeavy(canceled, shares.Flow{}, second); !errors.Is(err, context.Canceled) || second.heavy != nil {
		t.Fatalf("a second one while the first is in progress: %v", err)
	}

	first.deliver(fsm.Result{})
	if err := p.acquireHeavy(t.Context(), shares.Flow{}, second); err != nil {
		t.Fatal(err)
	}

	p.cfg.RequestTimeout = time.Nanosecond
	if err := p.acquireHeavy(t.Context(), shares.Flow{}, newWaiter()); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("after the request timeout: %v", err)
	}

	second.releaseHeavy()
	second.releaseHeavy() // releasing twice is harmless
	if p.heavy.Waiting() != 0 {
		t.Error("a slot was not released")
	}
}

func TestProposer_batchesAreBoundedByWeight(t *testing.T) {
	p := newTestProposer(t)
	encode := func(dst []byte) ([]byte, error) { return append(dst, 1), nil }
	for _, w := range []weight{{keys: heavyKeys}, {keys: 1}, {bytes: batchBytes}, {keys: 1}} {
		if err := p.enqueue(t.Context(), w, encode, newWaiter()); err != nil {
			t.Fatal(err)
		}
	}
	if p.overflow.Len() != 3 || p.queued != batchBytes+4 {
		t.Fatalf("%d requests in the overflow queue, %d bytes queued", p.overflow.Len(), p.queued)
	}

	for range 3 {
		taken, _ := p.nextBatch()
		if taken == nil {
			t.Fatal("too few batches")
		}
		p.forget(taken)
	}
	if p.queued != 0 || p.unapplied.Load() != 0 {
		t.Errorf("%d bytes are queued and %d unapplied, want 0", p.queued, p.unapplied.Load())
	}
}
