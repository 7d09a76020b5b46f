package shares

// maxFlows bounds the prefixes of one caller that are queued separately. Further ones share one flow.
// Otherwise a stream of new prefixes would always be served first.
const maxFlows = 64

// A Queue returns items in fair order. Each caller gets the same share of the cost, however many items it has
// queued, and its prefixes divide that share in the same way. A Queue is not safe for concurrent use.
type Queue[T any] struct {
	callers rounds[Caller, rounds[string, []item[T]]]
	length  int
}

type item[T any] struct {
	value T
	cost  int
}

// Len returns the number of items in the queue.
func (q *Queue[T]) Len() int { return q.length }

// Push adds an item. The cost must be positive.
func (q *Queue[T]) Push(f Flow, cost int, value T) {
	prefixes := &q.callers.add(f.Caller, cost).has
	p := prefixes.add(turnOf(prefixes, f.Prefix), cost)
	p.has = append(p.has, item[T]{value, cost})
	q.length++
}

// turnOf returns the prefix under which the requests of a prefix are queued.
func turnOf[V any](prefixes *rounds[string, V], prefix string) string {
	if prefixes.all[prefix] == nil && len(prefixes.all) >= maxFlows {
		return ""
	}
	return prefix
}

// Pop removes the next item and returns it. ok is false if there is none.
func (q *Queue[T]) Pop() (value T, ok bool) {
	if q.length == 0 {
		return value, false
	}
	prefixes := &q.callers.next().has
	p := prefixes.next()
	first := p.has[0]
	p.has[0] = item[T]{}
	p.has = p.has[1:]
	prefixes.served(first.cost)
	q.callers.served(first.cost)
	q.length--
	return first.value, true
}

// Drop removes the newest item of the heaviest caller's heaviest prefix, measured by their cost in the queue.
// It removes nothing if f would become that flow by adding cost.
func (q *Queue[T]) Drop(f Flow, cost int) (value T, ok bool) {
	caller, least := q.callers.greatest(q.callers.costOf(f.Caller)+cost), 0
	if caller == nil {
		if caller = q.callers.all[f.Caller]; caller == nil {
			return value, false
		}
		least = caller.has.costOf(turnOf(&caller.has, f.Prefix)) + cost
	}
	p := caller.has.greatest(least)
	if p == nil {
		return value, false
	}
	n := len(p.has) - 1
	last := p.has[n]
	p.has[n] = item[T]{}
	p.has = p.has[:n]
	caller.has.remove(p, last.cost)
	q.callers.remove(caller, last.cost)
	q.length--
	return last.value, true
}
