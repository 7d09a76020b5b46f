package budget

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// take returns a hold of n bytes, or nil if they are not available.
func take(b *Budget, kind Kind, user string, n int64) *Hold {
	h := b.Hold(kind, Client{Name: user})
	if !h.TryGrow(n) {
		return nil
	}
	return &h
}

// flood takes holds of n bytes until one is refused.
func flood(b *Budget, kind Kind, user string, n int64) (holds []*Hold) {
	for h := take(b, kind, user, n); h != nil; h = take(b, kind, user, n) {
		holds = append(holds, h)
	}
	return holds
}

// await waits up to a minute for a hold of n bytes of responses.
func await(ctx context.Context, b *Budget, user string, n int64) (*Hold, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	h := b.Hold(Responses, Client{Name: user})
	return &h, h.Grow(ctx, n)
}

func TestBudget_heaviestClientIsRefusedFirst(t *testing.T) {
	b := New(512 * mib)
	if n := len(flood(b, Responses, "flood", 2*mib)); n != 48 {
		t.Errorf("one client took %d MiB, want 96", 2*n)
	}
	if take(b, Responses, "other", 2*mib) == nil {
		t.Error("another client was refused")
	}
	if take(b, Responses, "flood", mib/2) == nil {
		t.Error("a small hold was refused because of the same client's large ones")
	}
}

func TestBudget_oneClientHasRoomForManyStreams(t *testing.T) {
	b := New(512 * mib)
	if n := len(flood(b, Streams, "busy", mib)); n != 210 || take(b, Streams, "other", mib) == nil {
		t.Errorf("one client took %d MiB; want 210, and room for another client", n)
	}
}

func TestBudget_noKindTakesAll(t *testing.T) {
	b := New(512 * mib)
	for kind := range Kinds {
		if take(b, kind, "first", 8*mib) == nil {
			t.Errorf("the other kinds left nothing for %s", kind)
		}
		for user := range 20 {
			flood(b, kind, strconv.Itoa(user), mib)
		}
	}
	// The first two kinds take nearly all, and each further one takes its minimum.
	if maxUsed := b.Usage().Capacity / 16 * (16 + int64(Kinds) - 2); b.used > maxUsed {
		t.Errorf("clients hold %d bytes, want at most %d", b.used, maxUsed)
	}
}

func TestBudget_oneOversizeHold(t *testing.T) {
	b := New(512 * mib)
	if take(b, Responses, "a", 256*mib+1) != nil || take(b, Streams, "a", 220*mib) != nil {
		t.Error("got more than the largest hold, or an oversize one that need never end")
	}

	first := take(b, Responses, "a", 256*mib)
	if first == nil || take(b, Responses, "b", 100*mib) != nil {
		t.Fatal("want exactly one oversize hold")
	}
	if take(b, Responses, "a", 4*mib) == nil {
		t.Error("the oversize hold blocks ordinary ones")
	}
	if take(b, Events, "b", 200*mib) != nil {
		t.Error("two oversize holds exceed the limit together")
	}

	first.Shrink(200 * mib)
	if take(b, Responses, "b", 100*mib) == nil {
		t.Error("a hold that fits its share again still counts as oversize")
	}
}

func TestBudget_lightClientPassesSlowReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(512 * mib)
		take(b, Responses, "slow", 80*mib)
		take(b, Responses, "oversize", 40*mib)
		began := time.Now()
		h, err := await(t.Context(), b, "light", 80*mib)
		if took := time.Since(began); err != nil || took != slowResponse || !h.TryGrow(mib) {
			t.Fatalf("the light client has %d bytes after %v: %v", h.Bytes(), took, err)
		}
		h.Release()
		for user, n := range map[string]int64{"slow": 100 * mib, "oversize": 40 * mib, "beyond the capacity": 140 * mib} {
			if _, err := await(t.Context(), b, user, n); err == nil {
				t.Errorf("%q passed too", user)
			}
		}
	})
}

func TestBudget_largest(t *testing.T) {
	for _, c := range []struct{ system, limit, want int64 }{
		{4096, 4096, 2048}, {4096, 1024, 512}, {4096, 100, 256}, {384, 384, 256}, {128, 128, 120},
	} {
		b := New(c.limit * mib)
		b.system.Store(c.system * mib)
		if take(b, Responses, "a", c.want*mib+1) != nil || take(b, Responses, "a", c.want*mib) == nil {
			t.Errorf("%+v: the largest hold has %d bytes", c, b.Largest())
		}
	}
}

func TestBudget_ownDataComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(512 * mib)
		b.Measured(320 * mib)
		if got := b.Usage().Capacity; got != 64*mib {
			t.Errorf("capacity %d, want 64 MiB", got)
		}
		if _, err := await(t.Context(), b, "a", 200*mib); !errors.Is(err, ErrTooLarge) {
			t.Errorf("a hold that does not fit beside the data: %v", err)
		}

		time.AfterFunc(time.Second, func() {
			if b.Constrained() {
				b.Measured(50 * mib)
			}
		})
		h, err := await(t.Context(), b, "a", 200*mib)
		if err != nil {
			t.Fatalf("after the data has shrunk: %v", err)
		}

		h.Release()
		b.Measured(200 * mib)
		if got := b.Usage().Own; got != 50*mib {
			t.Errorf("own data %d: a response that was alive during the collection counts as data", got)
		}
	})
}

func TestBudget_waitersKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(512 * mib)
		first := take(b, Responses, "a", 60*mib)
		if b.Contended(Responses) {
			t.Error("contended while nobody waits")
		}

		var waiter sync.WaitGroup
		waiter.Go(func() {
			if _, err := await(t.Context(), b, "a", 60*mib); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()

		if !b.Contended(Events, Responses) || b.Contended(Events) {
			t.Error("only responses are contended")
		}
		if take(b, Responses, "a", 2*mib) != nil {
			t.Error("a later hold overtook the waiter")
		}
		if take(b, Responses, "a", mib) == nil || take(b, Responses, "b", 2*mib) == nil {
			t.Error("the waiter blocks small holds, or those of other clients")
		}

		first.Release()
		waiter.Wait()
	})
}

func TestBudget_randomUseStaysWithinTheLimitAndLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(512 * mib)
		var clients sync.WaitGroup
		for seed := range uint64(100) {
			clients.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 50 {
					h := b.Hold(Kind(random.IntN(int(Kinds))), Client{Name: strconv.Itoa(random.IntN(5))})
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					if h.Grow(ctx, 1<<random.IntN(30)) == nil {
						h.TryGrow(random.Int64N(2 * mib))
						h.Shrink(random.Int64N(2 * mib))
						<-ctx.Done()
					}
					cancel()
					h.Release()
				}
			})
		}

		clients.Wait()
		if b.peak > b.Limit() || b.peak < b.Limit()/4 {
			t.Errorf("clients held up to %d of %d bytes", b.peak, b.Limit())
		}
		if b.used != 0 || len(b.held)+len(b.oversize.held)+len(b.queues)+len(b.roundRobin) != 0 {
			t.Errorf("%d bytes, %d accounts and %d queues are left", b.used, len(b.held), len(b.queues))
		}
	})
}

func TestHold_allocatesNothing(t *testing.T) {
	b := New(512 * mib)
	allocations := testing.AllocsPerRun(100, func() {
		h := b.Hold(Requests, Client{Name: "a"})
		h.TryGrow(1000)
		h.Release()
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
