package fair

import (
	"container/heap"
	"maps"
)

// scheduler implements start-time fair queueing (Goyal, Vin and Cheng, 1996): each party gets the same share of
// the cost, however much it has queued. K identifies a party, and V holds its queued items.
type scheduler[K comparable, V any] struct {
	all            map[K]*party[K, V]
	waiting        partyHeap[K, V] // the parties with queued items
	now            int64           // virtual time: the start of what was served last
	lastSeq        int64           // the last ticket
	sweepThreshold int             // number of parties above which idle ones are dropped
}

type party[K comparable, V any] struct {
	name      K
	items     V     // its queued items
	cost      int   // total cost of those items
	start     int64 // virtual time at which its next item starts
	seq       int64 // orders parties with the same start by arrival
	heapIndex int   // index in the heap while it waits
}

// add increases the queued cost of a party, and returns the party. An idle party starts after a delay in virtual time.
func (r *scheduler[K, V]) add(name K, cost int, delay int64) *party[K, V] {
	p := r.all[name]
	if p == nil {
		if r.all == nil {
			r.all = make(map[K]*party[K, V])
		}
		p = &party[K, V]{name: name}
		r.all[name] = p
	}
	if p.cost == 0 {
		r.schedule(p, max(p.start, r.now+delay))
		heap.Push(&r.waiting, p)
	}
	p.cost += cost
	return p
}

// schedule sets the next turn of a party, behind the others with the same start.
func (r *scheduler[K, V]) schedule(p *party[K, V], start int64) {
	r.lastSeq++
	p.seq = r.lastSeq
	p.start = start
}

// next returns the party whose turn it is. Some party must be waiting.
func (r *scheduler[K, V]) next() *party[K, V] { return r.waiting[0] }

// served ends the turn of the next party, which was served an item of this cost.
func (r *scheduler[K, V]) served(cost int) {
	p := r.next()
	r.now = p.start
	r.schedule(p, p.start+int64(cost))
	heap.Fix(&r.waiting, 0)
	r.remove(p, cost)
}

// remove decreases the queued cost of a party.
func (r *scheduler[K, V]) remove(p *party[K, V], cost int) {
	if p.cost -= cost; p.cost == 0 {
		heap.Remove(&r.waiting, p.heapIndex)
		r.dropIdle()
	}
}

// heaviest returns the party with the highest queued cost, or nil if none exceeds threshold.
func (r *scheduler[K, V]) heaviest(threshold int) (heaviest *party[K, V]) {
	for _, p := range r.waiting {
		if p.cost > threshold {
			heaviest = p
			threshold = p.cost
		}
	}
	return heaviest
}

// costOf returns the queued cost of a party.
func (r *scheduler[K, V]) costOf(name K) int {
	if p := r.all[name]; p != nil {
		return p.cost
	}
	return 0
}

// dropIdle drops idle parties whenever the number of parties has doubled. Those that are ahead of the others
// stay, because they would otherwise get more than their share when they return.
func (r *scheduler[K, V]) dropIdle() {
	if len(r.waiting) == 0 {
		*r = scheduler[K, V]{}
	} else if len(r.all) > r.sweepThreshold {
		maps.DeleteFunc(r.all, func(_ K, p *party[K, V]) bool { return p.cost == 0 && p.start <= r.now })
		r.sweepThreshold = 2*len(r.all) + 16
	}
}

// partyHeap is a heap.Interface with the party whose turn it is on top.
type partyHeap[K comparable, V any] []*party[K, V]

func (h partyHeap[K, V]) Len() int { return len(h) }

func (h partyHeap[K, V]) Less(i, j int) bool {
	if h[i].start == h[j].start {
		return h[i].seq < h[j].seq
	}
	return h[i].start < h[j].start
}

func (h partyHeap[K, V]) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *partyHeap[K, V]) Push(x any) {
	p := x.(*party[K, V])
	p.heapIndex = len(*h)
	*h = append(*h, p)
}

func (h *partyHeap[K, V]) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return p
}
