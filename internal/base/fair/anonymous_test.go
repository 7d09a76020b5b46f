package fair

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A source with many requests delays each other source by only one of them.
func TestAnonymous_sourcesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Anonymous(1)
		var mu sync.Mutex
		var order []string
		var work sync.WaitGroup

		check := func(source string) {
			work.Go(func() {
				if err := p.Begin(t.Context(), namedFlow(source)); err != nil {
					t.Error(err)
					return
				}
				time.Sleep(time.Second)
				mu.Lock()
				order = append(order, source)
				mu.Unlock()
				p.End()
			})
			synctest.Wait()
		}

		for range 100 {
			check("many")
		}
		for range 2 {
			check("few")
			check("one")
		}
		work.Wait()

		if got := order[1:7]; got[0] != "many" || got[1] != "few" || got[2] != "one" || got[3] != "many" || got[4] != "few" || got[5] != "one" {
			t.Errorf("served in the order %v", order[:10])
		}
		if len(order) != 104 || p.Waiting() != 0 || len(p.waitingByClient) != 0 {
			t.Errorf("%d turns, then %+v", len(order), p)
		}
	})
}

// A source with too many waiting requests is refused, and others are not.
func TestAnonymous_bounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Anonymous(1)
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		if err := p.Begin(ctx, namedFlow("a")); err != nil {
			t.Fatal(err)
		}

		fill := func(source string) {
			for range maxWaitingPerClient {
				work.Go(func() {
					if err := p.Begin(ctx, namedFlow(source)); !errors.Is(err, context.Canceled) {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
		}

		fill("a")
		if err := p.Begin(ctx, namedFlow("a")); !errors.Is(err, ErrBusy) {
			t.Errorf("above the limit for one source: %v", err)
		}

		for _, source := range []string{"b", "c", "d"} {
			fill(source)
		}
		if err := p.Begin(ctx, namedFlow("e")); !errors.Is(err, ErrBusy) {
			t.Errorf("above the total limit: %v", err)
		}

		cancel()
		work.Wait()
		if p.End(); p.Waiting() != 0 || len(p.waitingByClient) != 0 {
			t.Errorf("after all requests were canceled: %+v", p)
		}
	})
}

// The number of slots stays the same if a request is canceled just as it is granted one.
func TestAnonymous_canceled(t *testing.T) {
	p := Anonymous(2)
	var work sync.WaitGroup
	for i := range 8 {
		source := string(rune('a' + i%3))
		work.Go(func() {
			for n := range 2000 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n%50)*time.Microsecond)
				if p.Begin(ctx, namedFlow(source)) == nil {
					p.End()
				}
				cancel()
			}
		})
	}

	work.Wait()
	if p.Waiting() != 0 || len(p.waitingByClient) != 0 {
		t.Errorf("%+v", p)
	}
}

// An endless stream of one-time clients does not starve a client that has been served before.
func TestAnonymous_newClientsDoNotStarveOthers(t *testing.T) {
	q := &Anonymous(1).queue
	regular := &waiter{}
	for range 10 {
		q.Push(namedFlow("regular"), 1, regular)
	}

	served := 0
	for n := range 100 {
		q.Push(flowOf(n), 1, &waiter{})
		if next, _ := q.Pop(); next == regular {
			served++
		}
	}
	if served != 10 {
		t.Errorf("%d of 10 requests were served", served)
	}
}

func namedFlow(name string) Flow { return Flow{Caller: Client{Name: name}} }
