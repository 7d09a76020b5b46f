package listener

import (
	"container/list"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/descriptors"
	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

const (
	// heavyClient is the number of connections from which a client may lose one to another client.
	heavyClient = 8
	// maxProbes bounds the health checks that are served beyond the limit.
	maxProbes = 32
)

// processPool is shared by all members of a process, as its descriptors are.
var processPool = &pool{capacity: func(inPool int) int {
	return descriptors.ProcessLimit().ForClients(descriptors.Open() - inPool)
}}

// A pool divides descriptors among connections. Established connections cannot take all of them: some
// remain for handshakes, which tell who a new client is, and some for health checks.
type pool struct {
	capacity func(inPool int) int // returns the size, given how many descriptors the pool has open

	mu          sync.Mutex
	size        int
	resizeAt    time.Time
	handshakes  group
	established group
	probes      group // health checks for which established had no room
}

// A client is the unit of fairness among connections. Programs that share a certificate count separately,
// as far as their addresses and protocols tell them apart.
type client struct {
	fair.Client
	grpc bool
}

// A poolEntry is a connection's entry in a pool, whose lock guards it.
type poolEntry struct {
	group   *group // nil once the connection is closed
	client  client
	element *list.Element
	memory  budget.Hold
	buffers buffers
}

// A group holds connections by client, oldest first.
type group struct {
	clients  map[client]*list.List
	len      int
	enlarged list.List // connections with enlarged buffers, least recently used first
}

// add moves c to the group. c then owns memory.
func (g *group) add(c *conn, who client, memory budget.Hold) {
	c.entry.release()
	if g.clients == nil {
		g.clients = make(map[client]*list.List)
	}
	if g.clients[who] == nil {
		g.clients[who] = list.New()
	}
	g.len++
	c.entry = poolEntry{group: g, client: who, element: g.clients[who].PushBack(c), memory: memory}
}

func (g *group) count(who client) int {
	if conns := g.clients[who]; conns != nil {
		return conns.Len()
	}
	return 0
}

// heaviest returns the connections of the client that has the most.
func (g *group) heaviest() *list.List {
	largest := list.New()
	for _, conns := range g.clients {
		if conns.Len() > largest.Len() {
			largest = conns
		}
	}
	return largest
}

func (p *poolEntry) release() {
	if p.group == nil {
		return
	}
	conns := p.group.clients[p.client]
	conns.Remove(p.element)
	if conns.Len() == 0 {
		delete(p.group.clients, p.client)
	}
	p.group.len--

	if p.buffers.element != nil {
		p.group.enlarged.Remove(p.buffers.element)
	}
	p.memory.Release()
	*p = poolEntry{}
}

// add adds a connection for its handshake, if there is room or if force is set.
func (p *pool) add(c *conn, force bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	open := p.handshakes.len + p.established.len + p.probes.len
	if now := time.Now(); now.After(p.resizeAt) {
		p.size = p.capacity(open)
		p.resizeAt = now.Add(max(time.Second, 100*time.Since(now))) // counting many descriptors is slow
	}
	if open >= p.size && !force {
		return false
	}

	memory := c.mux.opts.Budget.Hold(budget.Connections, budget.Client{})
	memory.Force(handshakeMemory) // bounded by handshakeSlots
	p.handshakes.add(c, client{}, memory)
	return true
}

// remove removes a connection. It may be called more than once.
func (p *pool) remove(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.entry.release()
}

func (p *pool) probeLimit() int { return min(max(p.size/16, 1), maxProbes) }

func (p *pool) handshakeReserve() int { return min(p.size/8, 1024) }

func (p *pool) establishedLimit() int { return p.size - p.handshakeReserve() - p.probeLimit() }

// congested reports whether handshakes use more than half of the descriptors that are reserved for them.
func (p *pool) congested() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handshakes.len > p.handshakeReserve()/2
}

// establish gives a connection a free place after its handshake, or returns what is lacking.
func (p *pool) establish(c *conn, who client) (lacking refusal.Resource) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.established.len >= p.establishedLimit() {
		return refusal.Connections
	}
	memory := c.mux.opts.Budget.Hold(budget.Connections, who.Client)
	if !memory.TryGrow(connectionMemory) {
		return refusal.Memory
	}
	p.established.add(c, who, memory)
	return ""
}

// displace evicts a connection of the heaviest client in favor of c. The caller must close the result, which
// is nil if no client is heavy enough. The newest is evicted, because a client that leaks connections still uses
// its older ones.
func (p *pool) displace(c *conn, who client) (evicted *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	heaviest := p.established.heaviest()
	// With a difference of one, two clients would evict each other in turn.
	if heaviest.Len() < max(heavyClient, p.established.count(who)+2) {
		return nil
	}
	evicted = heaviest.Back().Value.(*conn)
	evicted.entry.release()
	p.established.add(c, who, forceMemory(c, who))
	return evicted
}

// admitProbe always gives a health check a place. It may return another, which the caller must close.
// That is the oldest of its client, so it has probably had its response.
func (p *pool) admitProbe(c *conn, who client) (evicted *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.probes.len >= p.probeLimit() {
		evicted = p.probes.heaviest().Front().Value.(*conn)
		evicted.entry.release()
	}
	p.probes.add(c, who, forceMemory(c, who))
	return evicted
}

func forceMemory(c *conn, who client) budget.Hold {
	memory := c.mux.opts.Budget.Hold(budget.Connections, who.Client)
	memory.Force(connectionMemory)
	return memory
}
