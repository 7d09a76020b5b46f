package proposal

import (
	"errors"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// batchWithWaiters returns a batch with n waiters.
func batchWithWaiters(n int) *batch {
	b := newBatch(1)
	for range n {
		b.waiters = append(b.waiters, newWaiter())
	}
	return b
}

func TestBatch_answersOnce(t *testing.T) {
	b := batchWithWaiters(2)
	b.deliver([]fsm.Result{{Response: "a"}, {Response: "b"}})
	b.fail(errors.New("late"))
	for i, want := range []string{"a", "b"} {
		if r := <-b.waiters[i].result; r.Response != want || r.Err != nil {
			t.Errorf("waiter %d got %+v", i, r)
		}
		select {
		case r := <-b.waiters[i].result:
			t.Errorf("waiter %d got a second response %+v", i, r)
		default:
		}
	}
}

// An attempt ends only when a later term opens, or when its entry is skipped in its own term.
// Events of an earlier attempt do not end it.
func TestBatch_losing(t *testing.T) {
	b := batchWithWaiters(1)
	first := b.attempt(5)
	b.markLost(4)
	select {
	case <-first:
		t.Fatal("an attempt of term 5 was ended by term 4")
	default:
	}

	b.markLost(5)
	<-first
	second := b.attempt(7)
	b.markLost(6) // the opening of term 7 ends all up to 6
	select {
	case <-second:
		t.Fatal("an attempt of term 7 was ended by its own opening")
	default:
	}

	b.deliver([]fsm.Result{{}})
	b.markLost(7)
	select {
	case <-second:
		t.Fatal("a completed batch was marked as lost")
	default:
	}
}

// A batch is not proposed in a term that is known to be over, because nothing would ever report
// that it was lost.
func TestProposer_staleTerm(t *testing.T) {
	p := newTestProposer(t)
	p.TermOpened(6)
	if p.beginAttempt(batchWithWaiters(1), 5) != nil {
		t.Fatal("an attempt began in a term that is over")
	}
	if p.beginAttempt(batchWithWaiters(1), 6) == nil {
		t.Fatal("no attempt in the current term")
	}
}

func TestProposer_fillsAndBounds(t *testing.T) {
	p := newTestProposer(t)
	request := func(size int) func([]byte) ([]byte, error) {
		return func(dst []byte) ([]byte, error) { return append(dst, make([]byte, size)...), nil }
	}

	for range batchRequests + 1 {
		if err := p.enqueue(t.Context(), weight{}, request(1), newWaiter()); err != nil {
			t.Fatal(err)
		}
	}
	if p.overflow.Len() != 1 || len(p.next.waiters) != batchRequests {
		t.Fatalf("a batch of %d requests, and %d in the overflow queue", len(p.next.waiters), p.overflow.Len())
	}

	a, _ := p.nextBatch()
	p.linger.lastSent = time.Now().Add(-maxLinger)
	b, _ := p.nextBatch()
	if a.id+1 != b.id || p.queued != 0 {
		t.Fatalf("batches %d and %d, %d bytes queued", a.id, b.id, p.queued)
	}

	if err := p.enqueue(t.Context(), weight{}, request(queueBytes+1), newWaiter()); err != nil {
		t.Fatal(err)
	}
	if err := p.enqueue(userContext(t, "app"), weight{}, request(1), newWaiter()); !errors.Is(err, ErrTooManyRequests) {
		t.Fatalf("beyond the bound: %v", err)
	}
	if err := p.enqueue(t.Context(), weight{}, request(1), newWaiter()); err != nil {
		t.Fatalf("the member's own request: %v", err)
	}
}

// While a batch is in progress, the next one waits until it has half of all requests, but no longer
// than a pause.
func TestProposer_waitsForHalfOfTheRequests(t *testing.T) {
	p := newTestProposer(t)
	request := func(dst []byte) ([]byte, error) { return append(dst, 1), nil }
	add := func(n int) {
		t.Helper()
		for range n {
			p.pending.Add(1)
			if err := p.enqueue(t.Context(), weight{}, request, newWaiter()); err != nil {
				t.Fatal(err)
			}
		}
	}

	wantDelayed := func() {
		t.Helper()
		p.linger.lastSent = time.Now().Add(time.Hour) // however slow this test is
		if b, wait := p.nextBatch(); b != nil || wait < time.Hour {
			t.Fatalf("the next batch waits %v", wait)
		}
	}

	wantSent := func(n int) *batch {
		t.Helper()
		b, wait := p.nextBatch()
		if b == nil || wait != 0 || len(b.waiters) != n {
			t.Fatalf("a batch of %d waits %v", n, wait)
		}
		return b
	}

	add(4)
	first := wantSent(4)
	add(1)
	wantDelayed()
	add(2)
	wantDelayed()
	if len(p.ready) != 0 {
		t.Fatal("three of seven requests end the wait")
	}

	add(1)
	if len(p.ready) != 1 {
		t.Fatal("half of the requests do not end the wait")
	}
	second := wantSent(4)

	add(1)
	wantDelayed()
	p.linger.lastSent = time.Now().Add(-maxLinger)
	third := wantSent(1)

	add(1)
	wantDelayed()
	for _, b := range []*batch{first, second, third} {
		p.forget(b)
	}
	wantSent(1)
	if b, wait := p.nextBatch(); b != nil || wait != 0 {
		t.Fatalf("an empty queue has %v, and a wait of %v", b, wait)
	}
}

// A request that cannot be encoded does not change the batch.
func TestProposer_encodeError(t *testing.T) {
	p := newTestProposer(t)
	bad := errors.New("bad")
	if err := p.enqueue(t.Context(), weight{}, func(dst []byte) ([]byte, error) { return append(dst, 1, 2, 3), bad }, nil); !errors.Is(err, bad) {
		t.Fatalf("got %v", err)
	}
	if b := p.next; len(b.payload) != 0 || len(b.waiters) != 0 {
		t.Fatalf("left behind: %d bytes, %d waiters", len(b.payload), len(b.waiters))
	}
}
