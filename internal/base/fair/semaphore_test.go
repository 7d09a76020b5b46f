package fair

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The second client waits for one request of the first, not for all of them.
func TestSemaphore_inTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turn Semaphore
		if err := turn.Begin(t.Context(), flowOf(1)); err != nil {
			t.Fatal(err)
		}

		order := make(chan int, 200)
		begin := func(c int) {
			go func() {
				if err := turn.Begin(t.Context(), flowOf(c)); err != nil {
					t.Error(err)
				}
				order <- c
				turn.End()
			}()
		}

		for range 100 {
			begin(1)
		}
		synctest.Wait()
		begin(2)
		synctest.Wait()

		turn.End()
		synctest.Wait()
		if first, second := <-order, <-order; first != 2 && second != 2 {
			t.Errorf("the second client was not among the first two: %d, %d", first, second)
		}
		if n := turn.Waiting(); n != 0 {
			t.Errorf("%d requests still wait", n)
		}
	})
}

// Canceled requests hold neither a seat nor memory.
func TestSemaphore_givenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turn Semaphore
		if err := turn.Begin(t.Context(), flowOf(1)); err != nil {
			t.Fatal(err)
		}

		for range 10 {
			ctx, cancel := context.WithCancel(t.Context())
			for range 50 {
				go func() {
					if err := turn.Begin(ctx, flowOf(1)); !errors.Is(err, context.Canceled) {
						t.Errorf("a canceled request got %v", err)
					}
				}()
			}
			synctest.Wait()
			cancel()
			synctest.Wait()
		}

		if turn.Waiting() != 1 || turn.queue.Len() > 128 {
			t.Errorf("%d requests are waiting, and the queue has %d entries", turn.Waiting(), turn.queue.Len())
		}

		turn.End()
		if turn.Waiting() != 0 {
			t.Error("a canceled request holds the seat")
		}
	})
}

func TestSemaphore_seats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turn := Semaphore{Seats: 3}
		var now, most atomic.Int64
		for n := range 20 {
			go func() {
				if err := turn.Begin(t.Context(), flowOf(n)); err != nil {
					t.Error(err)
				}
				if n := now.Add(1); n > most.Load() {
					most.Store(n)
				}
				time.Sleep(time.Second)
				now.Add(-1)
				turn.End()
			}()
			time.Sleep(time.Millisecond)
		}

		time.Sleep(time.Minute)
		if most.Load() != 3 || turn.Waiting() != 0 {
			t.Errorf("%d requests held a seat at once, and %d still do", most.Load(), turn.Waiting())
		}
	})
}

// Without contention, acquiring a seat needs no allocation and no lock.
func TestSemaphore_costsNothing(t *testing.T) {
	turn := Semaphore{Seats: 2}
	turn.mu.Lock() // it would hang if it waited for others
	defer turn.mu.Unlock()
	ctx := t.Context()
	c := flowOf(1)
	n := testing.AllocsPerRun(100, func() {
		if err := turn.Begin(ctx, c); err != nil {
			t.Error(err)
		}
		turn.End()
	})
	if n > 0 {
		t.Errorf("it takes %v allocations", n)
	}
}

// No request waits for a free seat, however Begin, End and cancellations interleave.
func TestSemaphore_noneIsForgotten(t *testing.T) {
	turn := Semaphore{Seats: 2}
	var now atomic.Int64
	var all sync.WaitGroup
	for n := range 8 {
		all.Go(func() {
			for i := range 5000 {
				ctx, cancel := context.WithCancel(t.Context())
				if i%5 == 0 {
					go cancel()
				}
				if turn.Begin(ctx, flowOf(n)) == nil {
					if now.Add(1) > 2 {
						t.Error("more requests are running than there are seats")
					}
					runtime.Gosched()
					now.Add(-1)
					turn.End()
				}
				cancel()
			}
		})
	}

	all.Wait()
	if turn.Waiting() != 0 {
		t.Errorf("%d still wait", turn.Waiting())
	}
}
