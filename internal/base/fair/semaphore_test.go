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
func TestSemaphore_fairOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sem Semaphore
		if err := sem.Begin(t.Context(), flowOf(1)); err != nil {
			t.Fatal(err)
		}

		order := make(chan int, 200)
		begin := func(c int) {
			go func() {
				if err := sem.Begin(t.Context(), flowOf(c)); err != nil {
					t.Error(err)
				}
				order <- c
				sem.End()
			}()
		}

		for range 100 {
			begin(1)
		}
		synctest.Wait()
		begin(2)
		synctest.Wait()

		sem.End()
		synctest.Wait()
		if first, second := <-order, <-order; first != 2 && second != 2 {
			t.Errorf("the second client was not among the first two: %d, %d", first, second)
		}
		if n := sem.Waiting(); n != 0 {
			t.Errorf("%d requests still wait", n)
		}
	})
}

// Canceled requests hold neither a seat nor memory.
func TestSemaphore_canceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sem Semaphore
		if err := sem.Begin(t.Context(), flowOf(1)); err != nil {
			t.Fatal(err)
		}

		for range 10 {
			ctx, cancel := context.WithCancel(t.Context())
			for range 50 {
				go func() {
					if err := sem.Begin(ctx, flowOf(1)); !errors.Is(err, context.Canceled) {
						t.Errorf("a canceled request got %v", err)
					}
				}()
			}
			synctest.Wait()
			cancel()
			synctest.Wait()
		}

		// Waiting also counts the request that holds the seat.
		if sem.Waiting() != 1 || sem.queue.Len() > 128 {
			t.Errorf("%d requests are waiting, and the queue has %d entries", sem.Waiting(), sem.queue.Len())
		}

		sem.End()
		if sem.Waiting() != 0 {
			t.Error("a canceled request holds the seat")
		}
	})
}

func TestSemaphore_capacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sem := Semaphore{Seats: 3}
		var running, peak atomic.Int64
		for n := range 20 {
			go func() {
				if err := sem.Begin(t.Context(), flowOf(n)); err != nil {
					t.Error(err)
				}
				if n := running.Add(1); n > peak.Load() {
					peak.Store(n)
				}
				time.Sleep(time.Second)
				running.Add(-1)
				sem.End()
			}()
			time.Sleep(time.Millisecond)
		}

		time.Sleep(time.Minute)
		if peak.Load() != 3 || sem.Waiting() != 0 {
			t.Errorf("%d requests held a seat at once, and %d still do", peak.Load(), sem.Waiting())
		}
	})
}

// Without contention, acquiring a seat needs no allocation and no lock.
func TestSemaphore_costsNothing(t *testing.T) {
	sem := Semaphore{Seats: 2}
	sem.mu.Lock() // the test hangs if Begin or End takes the lock
	defer sem.mu.Unlock()
	ctx := t.Context()
	c := flowOf(1)
	n := testing.AllocsPerRun(100, func() {
		if err := sem.Begin(ctx, c); err != nil {
			t.Error(err)
		}
		sem.End()
	})
	if n > 0 {
		t.Errorf("it takes %v allocations", n)
	}
}

// No request waits for a free seat, however Begin, End and cancellations interleave.
func TestSemaphore_noLostWakeups(t *testing.T) {
	sem := Semaphore{Seats: 2}
	var running atomic.Int64
	var wg sync.WaitGroup
	for n := range 8 {
		wg.Go(func() {
			for i := range 5000 {
				ctx, cancel := context.WithCancel(t.Context())
				if i%5 == 0 {
					go cancel()
				}
				if sem.Begin(ctx, flowOf(n)) == nil {
					if running.Add(1) > 2 {
						t.Error("more requests are running than there are seats")
					}
					runtime.Gosched()
					running.Add(-1)
					sem.End()
				}
				cancel()
			}
		})
	}

	wg.Wait()
	if sem.Waiting() != 0 {
		t.Errorf("%d still wait", sem.Waiting())
	}
}
