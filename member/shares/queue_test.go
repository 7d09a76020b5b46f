package shares

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func user(n int) Caller { return Caller{Name: fmt.Sprint("u", n)} }

func flowOf(n int) Flow { return Flow{Caller: user(n)} }

// While all callers always have something in the queue, the cost that each got differs by no more
// than twice the greatest cost, whatever the callers send. Each caller's own things stay in order.
func TestQueue_equalShares(t *testing.T) {
	const callers, greatest = 5, 1000
	random := rand.New(rand.NewPCG(1, 2))
	type sent struct{ caller, number, cost int }
	var q Queue[sent]
	var next, seen, got [callers]int
	push := func(c int) {
		s := sent{c, next[c], 1 + random.IntN(1+greatest*c/callers)} // some send only small things
		next[c]++
		q.Push(flowOf(c), s.cost, s)
	}
	for c := range callers {
		push(c)
	}
	for c := range 3000 {
		push(0) // a flood
		push(c % 2)
	}
	for step := range 20_000 {
		s, ok := q.Pop()
		if !ok || s.number != seen[s.caller] {
			t.Fatalf("step %d: got %v, %v; the caller's next is %d", step, s, ok, seen[s.caller])
		}
		seen[s.caller]++
		got[s.caller] += s.cost
		push(s.caller)
		for c := range callers {
			if got[c] > got[s.caller]+2*greatest || got[s.caller] > got[c]+2*greatest {
				t.Fatalf("step %d: the callers got %v", step, got)
			}
		}
	}
}

// A caller that comes now and then is next, before all that a flood has sent earlier. It saved no
// turns while it was away.
func TestQueue_lateCaller(t *testing.T) {
	var q Queue[string]
	for range 1000 {
		q.Push(flowOf(1), 10, "flood")
	}
	for range 100 {
		q.Pop()
	}
	q.Push(flowOf(2), 10, "polite")
	q.Push(flowOf(2), 10, "polite")
	q.Push(flowOf(2), 10, "polite")
	var order []string
	for range 6 {
		s, _ := q.Pop()
		order = append(order, s)
	}
	if !slices.Contains(order[:2], "polite") || !slices.Contains(order[:3], "flood") || !slices.Contains(order[4:], "polite") {
		t.Errorf("the order is %s", order)
	}
}

func TestQueue_drop(t *testing.T) {
	var q Queue[int]
	for i := range 10 {
		q.Push(flowOf(1), 10, i)
	}
	q.Push(flowOf(2), 50, 100)
	if v, ok := q.Drop(flowOf(1), 10); ok {
		t.Errorf("the greatest caller pushed %d out", v)
	}
	if v, ok := q.Drop(flowOf(2), 60); ok {
		t.Errorf("a caller that would become the greatest pushed %d out", v)
	}
	if v, ok := q.Drop(flowOf(3), 10); !ok || v != 9 {
		t.Errorf("pushed %d out, %v, and not the newest of the greatest", v, ok)
	}
	for q.Len() > 0 {
		if _, ok := q.Pop(); !ok {
			t.Fatal("the length is wrong")
		}
	}
	if len(q.callers.all) != 0 {
		t.Errorf("%d callers are left of an empty queue", len(q.callers.all))
	}
}

// Callers that sent something once do not stay in memory.
func TestQueue_forgetsCallers(t *testing.T) {
	var q Queue[int]
	q.Push(flowOf(0), 1, 0)
	for i := range 10_000 {
		q.Push(flowOf(i+1), 1, i)
		q.Push(flowOf(0), 1, i)
		q.Pop()
		q.Pop()
	}
	if len(q.callers.all) > 50 {
		t.Errorf("%d callers are in memory", len(q.callers.all))
	}
}

// fastestTurns returns the time of 50 turns in a queue of so many callers. It is the shortest of
// many measurements of microseconds each, so that a busy machine does not affect it.
func fastestTurns(callers int) time.Duration {
	var q Queue[int]
	var times []time.Duration
	next := 0
	for range 100 {
		for q.Len() < callers {
			q.Push(flowOf(next), 1, next)
			next++
		}

		began := time.Now()
		for range 50 {
			q.Pop()
		}
		times = append(times, time.Since(began))
	}
	return slices.Min(times)
}

// With 300 times as many callers, a turn that visits each of them takes about 300 times as long.
func TestQueue_turnDoesNotScanCallers(t *testing.T) {
	few := fastestTurns(100)
	many := fastestTurns(30_000)

	t.Logf("50 turns take %v with 100 callers, and %v with 30,000", few, many)
	if many > 20*few {
		t.Errorf("a turn takes %d times as long with many callers, want at most 20", many/few)
	}
}

// Thirty thousand callers that come at once leave no memory behind.
func TestQueue_manyCallersAtOnce(t *testing.T) {
	var q Queue[int]
	const callers = 30_000
	for n := range callers {
		q.Push(flowOf(n), 1, n)
	}
	for range callers {
		q.Pop()
	}

	if q.Len() > 0 || q.callers.all != nil || q.callers.waiting != nil {
		t.Error("an empty queue takes memory")
	}
}

// Prefixes divide the share of their caller, and many of them do not make it larger.
func TestQueue_prefixes(t *testing.T) {
	var q Queue[string]
	for i := range 1000 {
		q.Push(user(1).About([]byte("/registry/events/a")), 1, "event")
		q.Push(user(2).About(fmt.Appendf(nil, "/%d/a", i)), 1, "spread")
	}
	leases := user(1).About([]byte("/registry/leases/a"))
	for range 100 {
		q.Push(leases, 1, "lease")
	}
	got := map[string]int{}
	for range 200 {
		v, _ := q.Pop()
		got[v]++
	}
	if got["spread"] != 100 || got["event"] != 50 || got["lease"] != 50 {
		t.Errorf("the turns went to %v", got)
	}
	if n := len(q.callers.all[user(2)].has.all); n > maxFlows+1 {
		t.Errorf("%d prefixes are in memory", n)
	}
	if v, _ := q.Drop(leases, 1); v != "event" {
		t.Errorf("%q made room for a lease", v)
	}
	if v, ok := q.Drop(user(1).About([]byte("/registry/events/b")), 1); ok {
		t.Errorf("%q made room for an event", v)
	}
}
