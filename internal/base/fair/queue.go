package fair

// maxFlows bounds the prefixes of one client that are queued separately. Further ones share one flow.
// Otherwise a stream of new prefixes would always be served first.
const maxFlows = 64

// A Queue returns items in fair order. Each client gets the same share of the cost, however many items it has
// queued, and its prefixes divide that share in the same way. A Queue is not safe for concurrent use.
type Queue[T any] struct {
	clients scheduler[Client, scheduler[string, []item[T]]]
	length  int
	delay   int64 // of a client that was idle, in units of cost
}

type item[T any] struct {
	value T
	cost  int
}

// Len returns the number of items in the queue.
func (q *Queue[T]) Len() int { return q.length }

// Push adds an item. The cost must be positive.
func (q *Queue[T]) Push(f Flow, cost int, value T) {
	prefixes := &q.clients.add(f.Caller, cost, q.delay).items
	p := prefixes.add(queuePrefix(prefixes, f.Prefix), cost, 0)
	p.items = append(p.items, item[T]{value, cost})
	q.length++
}

// queuePrefix returns the prefix under which the requests of a prefix are queued.
func queuePrefix[V any](prefixes *scheduler[string, V], prefix string) string {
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

	prefixes := &q.clients.next().items
	p := prefixes.next()
	first := p.items[0]
	p.items[0] = item[T]{}
	p.items = p.items[1:]

	prefixes.served(first.cost)
	q.clients.served(first.cost)
	q.length--
	return first.value, true
}

// Drop removes the newest item of the heaviest client's heaviest prefix, measured by their cost in the queue.
// It removes nothing if f would become that flow by adding cost.
func (q *Queue[T]) Drop(f Flow, cost int) (value T, ok bool) {
	client := q.clients.heaviest(q.clients.costOf(f.Caller) + cost)
	threshold := 0
	if client == nil { // the caller is the heaviest client, so compare its own prefixes
		if client = q.clients.all[f.Caller]; client == nil {
			return value, false
		}
		threshold = client.items.costOf(queuePrefix(&client.items, f.Prefix)) + cost
	}

	p := client.items.heaviest(threshold)
	if p == nil {
		return value, false
	}

	n := len(p.items) - 1
	last := p.items[n]
	p.items[n] = item[T]{}
	p.items = p.items[:n]
	client.items.remove(p, last.cost)
	q.clients.remove(client, last.cost)
	q.length--
	return last.value, true
}
