package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member/shares"
)

// inTenParts builds a response of n bytes in ten parts.
func inTenParts(n int64) func(*kv.Budget) error {
	return func(allowance *kv.Budget) error {
		for range 10 {
			if !allowance.Take(n / 10) {
				return kv.ErrOverBudget
			}
		}
		return nil
	}
}

// withResponseBudget returns a Member that only builds responses, and has n bytes for them.
func withResponseBudget(t *testing.T, n int64) *Member {
	t.Helper()
	cfg := Config{RequestTimeout: time.Minute, Memory: budget.New(4 * n)}
	return &Member{cfg: cfg, builders: shares.Semaphore{Seats: 8}, ctx: t.Context()}
}

func heldByResponses(m *Member) int64 { return m.cfg.Memory.Usage().Held[budget.Responses] }

func TestAnswers_waitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withResponseBudget(t, 10<<20)
		get := func(ctx context.Context, n int64) (*ResponseMemory, error) {
			ctx, memory := WithResponseMemory(ctx)
			return memory, withinMemory(ctx, m, inTenParts(n))
		}

		first, err := get(t.Context(), 7e6)
		if err != nil || first.Bytes() != 7e6 {
			t.Fatalf("the first took %d, %v", first.Bytes(), err)
		}

		short, err := get(t.Context(), 5e5)
		if err != nil {
			t.Fatalf("a short one: %v", err)
		}
		short.Sent()

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if memory, err := get(canceled, 7e6); !errors.Is(err, context.Canceled) || memory.Bytes() != 0 {
			t.Errorf("one whose client has gone took %d, %v", memory.Bytes(), err)
		}
		if memory, err := get(t.Context(), 7e6); !errors.Is(err, ErrTooManyRequests) || memory.Bytes() != 0 {
			t.Errorf("one that waited too long took %d, %v", memory.Bytes(), err)
		}

		began := time.Now()
		time.AfterFunc(2*m.cfg.RequestTimeout, first.Sent) // its client reads slowly
		second, err := get(t.Context(), 7e6)
		if took := time.Since(began); err != nil || took != 2*m.cfg.RequestTimeout {
			t.Errorf("the second waited for %v, and got %v", took, err)
		}

		second.Sent()
		if n := heldByResponses(m); n != 0 {
			t.Errorf("%d bytes are left", n)
		}
	})
}

func TestAnswers_tooLongOneIsNotBuilt(t *testing.T) {
	m := withResponseBudget(t, 16<<30)
	ctx, memory := WithResponseMemory(t.Context())
	var peak int64
	err := withinMemory(ctx, m, func(allowance *kv.Budget) error {
		err := inTenParts(kv.MaxResponse)(allowance)
		peak = max(peak, memory.Bytes())
		return cmp.Or(err, kv.ErrTooLong)
	})
	if !errors.Is(err, kv.ErrTooLong) || peak > maxUnmeasured {
		t.Errorf("the response took %d bytes, and ended with %v", peak, err)
	}
	if err := withinMemory(ctx, m, inTenParts(1e9)); err != nil || memory.Bytes() != 1e9 {
		t.Errorf("a response within the limit took %d bytes, and ended with %v", memory.Bytes(), err)
	}
}

func TestAnswers_tinyOneNeverWaits(t *testing.T) {
	m := withResponseBudget(t, 10<<20)
	all := m.cfg.Memory.Hold(budget.Responses, budget.Client{})
	all.Force(m.cfg.Memory.Limit())
	var a ResponseMemory
	a.bind(t.Context(), m)
	if !a.charge(tinyResponse) || a.charge(1) {
		t.Error("only a tiny response may be built while all memory is in use")
	}
}

func TestAnswers_largest(t *testing.T) {
	m := withResponseBudget(t, 256<<20)
	for weight, want := range map[int64]error{1: nil, 4: ErrResponseTooLarge} {
		ctx, a := WithResponseMemory(t.Context())
		a.Weigh(weight)
		if err := withinMemory(ctx, m, inTenParts(512<<20)); !errors.Is(err, want) {
			t.Errorf("weight %d: %v, want %v", weight, err, want)
		}
		a.Sent()
	}
}

// Clients that read a lot at the same time, also in transactions and as old values, get complete
// answers. Responses that do not fit into memory together are built one after the other.
func TestAnswers_manyLongOnes(t *testing.T) {
	parallelUnlessShort(t)
	m := newFixtures(t, 1)[0]
	const limit, size, keys = 16 << 20, 100 << 10, 50 // 10 MiB a response while it is built
	m.cfg.Memory = budget.New(4 * limit)
	m.start(t)

	for i := range keys {
		if _, err := m.Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "p%03d", i), Value: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
	}

	all := &pb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}
	allOp := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: all}}
	calls := []func(context.Context) (int, error){
		func(ctx context.Context) (int, error) {
			resp, err := m.Range(ctx, all)
			return len(resp.GetKvs()), err
		},
		func(ctx context.Context) (int, error) {
			resp, err := m.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{allOp}})
			return len(resp.GetResponses()[0].GetResponseRange().GetKvs()), err
		},
		func(ctx context.Context) (int, error) {
			resp, err := m.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("x")}), allOp}})
			return len(resp.GetResponses()[1].GetResponseRange().GetKvs()), err
		},
	}

	var wg sync.WaitGroup
	var mu sync.Mutex
	peak := int64(0)
	for i := range 12 {
		wg.Go(func() {
			ctx, memory := WithResponseMemory(testContext(t))
			n, err := calls[i%len(calls)](ctx)
			if err != nil || n != keys || memory.Bytes() < keys*size {
				t.Errorf("%d keys in %d bytes, %v", n, memory.Bytes(), err)
			}
			mu.Lock()
			peak = max(peak, heldByResponses(m.Member))
			mu.Unlock()
			memory.Sent()
		})
	}
	wg.Wait()

	if slack := int64(limit); peak > limit+slack || peak < keys*size {
		t.Errorf("responses took %d bytes at once, want at most %d", peak, limit+slack)
	}
	if n := heldByResponses(m.Member); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// An applied write never gets an error that says that it was not proposed, even if there is no
// memory for what it reads.
func TestAnswers_writeOverBudgetIsNotRefused(t *testing.T) {
	f := newFixtures(t, 1)[0]
	f.cfg.RequestTimeout = time.Second
	f.cfg.Memory = budget.New(32 << 20)
	f.start(t)
	for _, k := range []string{"p1", "p2", "p3", "p4"} {
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte(k), Value: make([]byte, 900<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	// Clients that do not read their responses use up the memory for responses.
	held := f.cfg.Memory.Hold(budget.Responses, budget.Client{})
	held.Force(32 << 20)

	ctx, _ := WithResponseMemory(testContext(t))
	_, err := f.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		putOp(&pb.PutRequest{Key: []byte("x"), Value: []byte("applied")}),
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}}},
	}})
	if err == nil {
		t.Fatal("the memory for responses was not exhausted")
	}
	read, readErr := f.Range(testContext(t), &pb.RangeRequest{Key: []byte("x")})
	if readErr != nil {
		t.Fatal(readErr)
	}
	if read.Count == 1 && errors.Is(err, ErrTooManyRequests) {
		t.Errorf("%q, which says that nothing was proposed, for a transaction that was applied", err)
	}
}

// Responses that wait for memory are queued fairly: one client's large response does not wait behind all those
// of another.
func TestAnswers_fairByCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 << 20
		m := withResponseBudget(t, limit)
		finished := make(chan string, 100)
		get := func(user string) {
			ctx, memory := WithResponseMemory(auth.NewContext(t.Context(), &auth.Identity{User: user}))
			if err := withinMemory(ctx, m, inTenParts(7<<20)); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second) // the client reads
			memory.Sent()
			finished <- user
		}

		for range 20 {
			go get("flood")
		}
		synctest.Wait()
		go get("polite")
		synctest.Wait()

		servedAhead := 0
		for <-finished != "polite" {
			servedAhead++
		}
		if servedAhead > 3 {
			t.Errorf("%d answers of the flood came first", servedAhead)
		}
		for range 20 - servedAhead {
			<-finished
		}
	})
}

// One caller cannot take all memory with responses that its clients do not read.
func TestAnswers_unreadDoNotExhaustBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withResponseBudget(t, 20<<20)
		get := func(user string) (*ResponseMemory, error) {
			ctx, memory := WithResponseMemory(auth.NewContext(t.Context(), &auth.Identity{User: user}))
			return memory, withinMemory(ctx, m, inTenParts(4<<20))
		}

		read := make(chan struct{})
		var flood sync.WaitGroup
		for range 10 {
			flood.Go(func() {
				memory, _ := get("flood")
				<-read
				memory.Sent()
			})
		}
		synctest.Wait()

		began := time.Now()
		memory, err := get("polite")
		if took := time.Since(began); took > 0 || err != nil {
			t.Errorf("another caller waited for %v, and got %v", took, err)
		}

		memory.Sent()
		close(read)
		flood.Wait()
		if n := heldByResponses(m); n != 0 {
			t.Errorf("%d bytes are left", n)
		}
	})
}

// However many long answers are asked for, a few are built at once, and the others leave the
// processors to short requests.
func TestAnswers_fewAreBuiltAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withResponseBudget(t, 10<<20)
		var building, peak atomic.Int64
		for range 200 {
			go func() {
				ctx, _ := WithResponseMemory(t.Context())
				err := withinMemory(ctx, m, func(*kv.Budget) error {
					if n := building.Add(1); n > peak.Load() {
						peak.Store(n)
					}
					time.Sleep(time.Millisecond)
					building.Add(-1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}()
		}

		time.Sleep(time.Minute)
		if seats := int64(m.builders.Seats); peak.Load() != seats || building.Load() != 0 {
			t.Errorf("%d responses were built at once, want %d", peak.Load(), seats)
		}
	})
}

// Reads of single keys skip the fair queue, but each holds a value that the budget has not counted yet.
func TestAnswers_fewQuickReadsRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := withResponseBudget(t, 10<<20)
		want := int(maxQuickReads) + m.builders.Seats
		var running atomic.Int64
		finish := make(chan struct{})
		defer close(finish)

		for range 2 * want {
			go func() {
				ctx, memory := WithResponseMemory(t.Context())
				memory.To(&pb.TxnRequest{})
				_ = withinMemory(ctx, m, func(*kv.Budget) error {
					running.Add(1)
					<-finish
					return nil
				})
			}()
		}

		synctest.Wait()
		if got := int(running.Load()); got != want {
			t.Errorf("%d reads run at once, want %d", got, want)
		}
	})
}

// Lists of leases and of their keys, and the parts of a stream, wait for memory and then are complete.
func TestAnswers_leasesAndStreams(t *testing.T) {
	f := newFixtures(t, 1)[0]
	f.cfg.Memory = budget.New(32 << 20)
	f.start(t)

	const items = 100
	for id := int64(1); id <= items; id++ {
		if _, err := f.LeaseGrant(testContext(t), &pb.LeaseGrantRequest{ID: id, TTL: 3600}); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: fmt.Appendf(nil, "p%d", id), Value: make([]byte, 1000), Lease: 1}); err != nil {
			t.Fatal(err)
		}
	}

	for name, list := range map[string]func(context.Context) (int, error){
		"leases": func(ctx context.Context) (int, error) {
			resp, err := f.LeaseLeases(ctx)
			return len(resp.GetLeases()), err
		},
		"keys of a lease": func(ctx context.Context) (int, error) {
			resp, err := f.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true})
			return len(resp.GetKeys()), err
		},
		"stream": func(ctx context.Context) (n int, err error) {
			err = f.RangeStream(ctx, &pb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}, func(part *pb.RangeResponse) error {
				n += len(part.Kvs)
				responseMemoryOf(ctx).Sent()
				return nil
			})
			return n, err
		},
	} {
		memory := f.cfg.Memory
		others := memory.Hold(budget.Responses, budget.Client{})
		memory.Measured(memory.Limit()) // Constrained now reports any waiter
		others.Force(memory.Limit())

		var call sync.WaitGroup
		call.Go(func() {
			ctx, a := WithResponseMemory(testContext(t))
			defer a.Sent()
			if n, err := list(ctx); n != items || err != nil {
				t.Errorf("%s: %d items, %v", name, n, err)
			}
		})

		testkit.Until(t, name+" to wait for memory", memory.Constrained)
		others.Release()
		call.Wait()
	}
}
