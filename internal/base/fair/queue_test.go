package fair

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func user(n int) Client { return Client{Name: fmt.Sprint("u", n)} }

func flowOf(n int) Flow { return Flow{Caller: user(n)} }

// While all clients have queued items, the total cost served to each differs by at most twice the
// largest cost, whatever they send. Each client's items stay in order.
func TestQueue_equalShares(t *testing.T) {
	const clients, greatest = 5, 1000
	random := rand.New(rand.NewPCG(1, 2))
	type sent struct{ client, number, cost int }
	var q Queue[sent]
	var pushed, popped, servedCost [clients]int

	push := func(c int) {
		s := sent{c, pushed[c], 1 + random.IntN(1+greatest*c/clients)} // some send only small items
		pushed[c]++
		q.Push(flowOf(c), s.cost, s)
	}

	for c := range clients {
		push(c)
	}
	for c := range 3000 {
		push(0) // a flood
		push(c % 2)
	}

	for step := range 20_000 {
		s, ok := q.Pop()
		if !ok || s.number != popped[s.client] {
			t.Fatalf("step %d: got %v, %v; the client's next is %d", step, s, ok, popped[s.client])
		}

		popped[s.client]++
		servedCost[s.client] += s.cost
		push(s.client)
		for c := range clients {
			if servedCost[c] > servedCost[s.client]+2*greatest || servedCost[s.client] > servedCost[c]+2*greatest {
				t.Fatalf("step %d: the clients got %v", step, servedCost)
			}
		}
	}
}

// An occasional client is served ahead of the backlog of a flood, but earns no credit while it is idle.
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
		t.Errorf("the heaviest client displaced item %d", v)
	}
	if v, ok := q.Drop(flowOf(2), 60); ok {
		t.Errorf("a client that would become the heaviest displaced item %d", v)
	}
	if v, ok := q.Drop(flowOf(3), 10); !ok || v != 9 {
		t.Errorf("dropped %d, %v; want the newest item of the heaviest client", v, ok)
	}

	for q.Len() > 0 {
		if _, ok := q.Pop(); !ok {
			t.Fatal("the length is wrong")
		}
	}
	if len(q.clients.all) != 0 {
		t.Errorf("an empty queue still has %d clients", len(q.clients.all))
	}
}

// Clients that sent something once do not stay in memory.
func TestQueue_forgetsClients(t *testing.T) {
	var q Queue[int]
	q.Push(flowOf(0), 1, 0)
	for i := range 10_000 {
		q.Push(flowOf(i+1), 1, i)
		q.Push(flowOf(0), 1, i)
		q.Pop()
		q.Pop()
	}
	if len(q.clients.all) > 50 {
		t.Errorf("%d clients are in memory", len(q.clients.all))
	}
}

// fastestTurns returns the time of 50 turns in a queue of so many clients. It is the shortest of
// many measurements of microseconds each, so that a busy machine does not affect it.
func fastestTurns(clients int) time.Duration {
	var q Queue[int]
	var times []time.Duration
	next := 0
	for range 100 {
		for q.Len() < clients {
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

// With 300 times as many clients, a turn that visits each of them takes about 300 times as long.
func TestQueue_turnDoesNotScanClients(t *testing.T) {
	few := fastestTurns(100)
	many := fastestTurns(30_000)

	t.Logf("50 turns take %v with 100 clients, and %v with 30,000", few, many)
	if many > 20*few {
		t.Errorf("a turn takes %d times as long with many clients, want at most 20", many/few)
	}
}

// A burst of 30,000 clients leaks no memory.
func TestQueue_manyClientsAtOnce(t *testing.T) {
	var q Queue[int]
	const clients = 30_000
	for n := range clients {
		q.Push(flowOf(n), 1, n)
	}
	for range clients {
		q.Pop()
	}

	if q.Len() > 0 || q.clients.all != nil || q.clients.waiting != nil {
		t.Error("an empty queue takes memory")
	}
}

// Prefixes divide the share of their client, and many of them do not make it larger.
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
	if n := len(q.clients.all[user(2)].items.all); n > maxFlows+1 {
		t.Errorf("%d prefixes are in memory", n)
	}

	if v, _ := q.Drop(leases, 1); v != "event" {
		t.Errorf("%q was dropped for a lease", v)
	}
	if v, ok := q.Drop(user(1).About([]byte("/registry/events/b")), 1); ok {
		t.Errorf("%q was dropped for an event", v)
	}
}
