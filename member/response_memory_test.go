package member

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/kv"
)

// inTenParts builds an answer of n bytes in ten parts.
func inTenParts(n int64) func(*kv.Budget) error {
	return func(room *kv.Budget) error {
		for range 10 {
			if !room.Take(n / 10) {
				return kv.ErrOverBudget
			}
		}
		return nil
	}
}

func TestAnswers_waitForEachOther(t *testing.T) {
	const limit = 10 << 20
	m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(limit), ctx: t.Context()}
	get := func(ctx context.Context, n int64) (*ResponseMemory, error) {
		ctx, a := WithResponseMemory(ctx)
		return a, withinMemory(ctx, m, inTenParts(n))
	}
	first, err := get(t.Context(), 7<<20)
	if err != nil || first.Bytes() != 7<<20/10*10 {
		t.Fatalf("the first took %d, %v", first.Bytes(), err)
	}
	short, err := get(t.Context(), shortResponse/2)
	if err != nil {
		t.Fatalf("a short one: %v", err)
	}
	short.Sent()
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if a, err := get(gone, 7<<20); !errors.Is(err, context.Canceled) || a.Bytes() != 0 {
		t.Errorf("one whose client has gone took %d, %v", a.Bytes(), err)
	}
	m.cfg.RequestTimeout = time.Millisecond
	if a, err := get(t.Context(), 7<<20); !errors.Is(err, ErrTooManyRequests) || a.Bytes() != 0 {
		t.Errorf("one that waited too long took %d, %v", a.Bytes(), err)
	}
	m.cfg.RequestTimeout = time.Minute
	var huge *ResponseMemory
	done := make(chan error)
	go func() {
		var err error
		huge, err = get(t.Context(), 30<<20) // more than the limit, so it waits until all memory is free
		done <- err
	}()
	for m.responses.long.Waiting() == 0 {
		time.Sleep(time.Millisecond)
	}
	first.Shrink(100)
	select {
	case err := <-done:
		t.Fatalf("a huge one did not wait: %v", err)
	case <-time.After(20 * time.Millisecond):
	}
	first.Sent()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	huge.Sent()
	if n := m.responses.now(); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// Counting a short answer takes neither memory nor a lock while nobody waits.
func TestAnswers_shortOneCostsNothing(t *testing.T) {
	a := &ResponseMemory{of: newResponseLimiter(10 << 20)}
	a.of.mu.Lock() // it would hang if it waited for others
	defer a.of.mu.Unlock()
	if n := testing.AllocsPerRun(100, func() { a.charge(1000); a.Sent() }); n > 0 {
		t.Errorf("counting an answer takes %v allocations", n)
	}
}

// Clients that read a lot at the same time, also in transactions and as old values, get complete
// answers. Answers that do not fit into memory together are built one after the other.
func TestAnswers_manyLongOnes(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 1)[0]
	const limit, size, keys = 16 << 20, 100 << 10, 50 // 10 MiB an answer while it is built
	m.responses.limit = limit
	for i := range keys {
		if _, err := m.Put(limited(t), &pb.PutRequest{Key: fmt.Appendf(nil, "p%03d", i), Value: make([]byte, size)}); err != nil {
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
	most := int64(0)
	for i := range 12 {
		wg.Go(func() {
			ctx, a := WithResponseMemory(limited(t))
			n, err := calls[i%len(calls)](ctx)
			if err != nil || n != keys || a.Bytes() < keys*size {
				t.Errorf("%d keys in %d bytes, %v", n, a.Bytes(), err)
			}
			mu.Lock()
			most = max(most, m.responses.now())
			mu.Unlock()
			a.Sent()
		})
	}
	wg.Wait()
	if slack := int64(12 * shortResponse); most > limit+slack || most < keys*size {
		t.Errorf("answers took %d bytes at once, at most %d may be", most, limit+slack)
	}
	if n := m.responses.now(); n != 0 {
		t.Errorf("%d bytes are left", n)
	}
}

// An applied write never gets an error that says that it was not proposed, even if there is no
// memory for what it reads.
func TestAnswers_writeWithoutRoomIsNotRefused(t *testing.T) {
	f := newFixtures(t, 1)[0]
	f.cfg.RequestTimeout = time.Second
	f.responses.limit = 8 << 20
	f.begin(t)
	for _, k := range []string{"p1", "p2", "p3", "p4"} {
		if _, err := f.Put(limited(t), &pb.PutRequest{Key: []byte(k), Value: make([]byte, 900<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	// Clients that do not read their answers use up the memory for answers.
	ctx, held := WithResponseMemory(limited(t))
	held.of = f.responses
	if err := held.reserve(ctx, f.responses.limit); err != nil {
		t.Fatal(err)
	}
	defer held.Sent()

	ctx, _ = WithResponseMemory(limited(t))
	_, err := f.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
		putOp(&pb.PutRequest{Key: []byte("x"), Value: []byte("applied")}),
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("p"), RangeEnd: []byte("q")}}},
	}})
	if err == nil {
		t.Fatal("there was room")
	}
	read, rerr := f.Range(limited(t), &pb.RangeRequest{Key: []byte("x")})
	if rerr != nil {
		t.Fatal(rerr)
	}
	if read.Count == 1 && errors.Is(err, ErrTooManyRequests) {
		t.Errorf("%q, which says that nothing was proposed, for a transaction that was applied", err)
	}
}

// While answers wait for memory, those of different callers get it in turns: the long answer of one
// is not behind all of another.
func TestAnswers_inTurnsByCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 << 20
		m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(limit), ctx: t.Context()}
		ended := make(chan string, 100)
		get := func(who string) {
			ctx, a := WithResponseMemory(auth.NewContext(t.Context(), &auth.Identity{User: who}))
			if err := withinMemory(ctx, m, inTenParts(7<<20)); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second) // the client reads
			a.Sent()
			ended <- who
		}
		for range 20 {
			go get("flood")
		}
		synctest.Wait()
		go get("polite")
		synctest.Wait()
		before := 0
		for <-ended != "polite" {
			before++
		}
		if before > 3 {
			t.Errorf("%d answers of the flood came first", before)
		}
		for range 20 - before {
			<-ended
		}
	})
}

// An answer that waits for all memory does not stop the long answers of callers that have none in
// memory.
func TestAnswers_hugeOneStopsNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(20 << 20), ctx: t.Context()}
		get := func(who string, n int64) *ResponseMemory {
			ctx, a := WithResponseMemory(auth.NewContext(t.Context(), &auth.Identity{User: who}))
			if err := withinMemory(ctx, m, inTenParts(n)); err != nil {
				t.Errorf("%s: %v", who, err)
			}
			return a
		}
		first := get("flood", 5<<20) // its client reads slowly
		ended := make(chan *ResponseMemory, 2)
		go func() { ended <- get("flood", 30<<20) }()
		synctest.Wait()
		get("polite", 5<<20).Sent()
		go func() { ended <- get("flood", 5<<20) }()
		synctest.Wait()
		if len(ended) > 0 {
			t.Error("the flood's next answer did not wait")
		}
		first.Sent()
		(<-ended).Sent()
		(<-ended).Sent()
		if m.responses.now() != 0 || len(m.responses.has) != 0 {
			t.Errorf("%d bytes are left, of %v", m.responses.now(), m.responses.has)
		}
	})
}

// One caller cannot take all memory with answers that its clients do not read.
func TestAnswers_unreadOnesLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(20 << 20), ctx: t.Context()}
		get := func(who string) (*ResponseMemory, error) {
			ctx, a := WithResponseMemory(auth.NewContext(t.Context(), &auth.Identity{User: who}))
			return a, withinMemory(ctx, m, inTenParts(4<<20))
		}
		read := make(chan struct{})
		var flood sync.WaitGroup
		for range 10 {
			flood.Go(func() {
				a, _ := get("flood")
				<-read
				a.Sent()
			})
		}
		synctest.Wait()
		began := time.Now()
		a, err := get("polite")
		if took := time.Since(began); took > 0 || err != nil {
			t.Errorf("another caller waited for %v, and got %v", took, err)
		}
		a.Sent()
		close(read)
		flood.Wait()
		if m.responses.now() != 0 || len(m.responses.has) != 0 {
			t.Errorf("%d bytes are left, of %v", m.responses.now(), m.responses.has)
		}
	})
}

// However many long answers are asked for, a few are built at once, and the others leave the
// processors to short requests.
func TestAnswers_fewAreBuiltAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(10 << 20), ctx: t.Context()}
		var now, most atomic.Int64
		for range 200 {
			go func() {
				ctx, _ := WithResponseMemory(t.Context())
				err := withinMemory(ctx, m, func(*kv.Budget) error {
					if n := now.Add(1); n > most.Load() {
						most.Store(n)
					}
					time.Sleep(time.Millisecond)
					now.Add(-1)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}()
		}
		time.Sleep(time.Minute)
		if seats := int64(m.responses.building.Seats); most.Load() != seats || now.Load() != 0 {
			t.Errorf("%d answers were built at once, with room for %d", most.Load(), seats)
		}
	})
}

// Short answers do not wait for memory, unless very many of them are not read.
func TestAnswers_manyShortOnes(t *testing.T) {
	of := newResponseLimiter(10 << 20)
	held := make([]ResponseMemory, maxShort)
	for i := range held {
		if held[i].of = of; !held[i].charge(shortResponse) {
			t.Fatalf("short answer %d was refused", i)
		}
	}
	if (&ResponseMemory{of: of}).charge(shortResponse) || !(&ResponseMemory{of: of}).charge(tinyResponse) {
		t.Error("one more short answer must wait, and a tiny one must not")
	}
	if held[0].Sent(); !(&ResponseMemory{of: of}).charge(shortResponse) {
		t.Error("a short answer was refused after another one was sent")
	}
}

func TestAnswers_largest(t *testing.T) {
	for _, c := range [][3]int64{{4 << 30, math.MaxInt64, 2 << 30}, {4 << 30, 1 << 30, 512 << 20}, {0, 2 << 30, 1 << 30}, {100 << 20, math.MaxInt64, responseBytes}} {
		if got := largestResponse(c[0], c[1]); got != c[2] {
			t.Errorf("largestAnswer(%d, %d) = %d, want %d", c[0], c[1], got, c[2])
		}
	}
	m := &Member{cfg: Config{RequestTimeout: time.Minute}, responses: newResponseLimiter(10 << 20), ctx: t.Context()}
	m.responses.largest = 30 << 20
	for weight, want := range map[int64]error{1: nil, 4: ErrResponseTooLarge} {
		ctx, a := WithResponseMemory(t.Context())
		a.Weigh(weight)
		if err := withinMemory(ctx, m, inTenParts(20<<20)); !errors.Is(err, want) {
			t.Errorf("weight %d: %v, want %v", weight, err, want)
		}
		a.Sent()
	}
}
