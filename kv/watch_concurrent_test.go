package kv

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A liveHub has separate goroutines that write, compact, replace the store and route, as in a
// member.
type liveHub struct {
	*hubFixture
	writesDone chan struct{} // closed after the last write

	reading sync.RWMutex // consumers hold it shared while they may read the file

	mu     sync.Mutex
	keyAt  []string // key written at each revision
	writes int      // writes left
}

var liveKeys = []string{"a", "b", "c"}

// write puts some keys, and periodically compacts.
func (h *liveHub) write(rnd *rand.Rand) (*View, *Changes) {
	h.mu.Lock()
	defer h.mu.Unlock()
	b := h.s.NewBatch()
	for range 1 + rnd.IntN(3) {
		key := liveKeys[rnd.IntN(len(liveKeys))]
		if _, err := b.Put(&pb.PutRequest{Key: []byte(key), Value: []byte("v")}, None); err != nil {
			h.t.Error(err)
		}
		h.keyAt = append(h.keyAt, key)
	}
	if newest := len(h.keyAt) - 1; newest > 30 && rnd.IntN(50) == 0 {
		// A compaction older than the last one is refused, and changes nothing.
		b.Compact(&pb.CompactionRequest{Revision: int64(newest - 10)}, None)
	}
	return b.Freeze()
}

func (h *liveHub) writeAll() {
	defer close(h.writesDone)
	rnd := rand.New(rand.NewPCG(1, 2))
	for range h.writes {
		v, c := h.write(rnd)
		h.queue = append(h.queue, c)
		if rnd.IntN(20) == 0 {
			h.hub.Reset(v)
		} else {
			h.hub.Publish(v, c)
		}

		if len(h.queue) > 20 {
			h.flush(10)
		}
		if rnd.IntN(300) == 0 {
			h.install()
		}
		if rnd.IntN(4) == 0 {
			time.Sleep(rand.N(100 * time.Microsecond)) // lets watches catch up
		}
	}
}

// install replaces the store. A member also replaces the file, but here both stores share one. So reads of
// the old store must finish before the new one compacts records away.
func (h *liveHub) install() {
	h.flushAll()
	old := h.s
	h.open()
	h.hub.Reset(h.s.View())
	old.Close()
	// Taking the lock waits for the reads that are in progress.
	h.reading.Lock()
	defer h.reading.Unlock()
}

func (h *liveHub) route() {
	for {
		select {
		case <-h.hub.Wake():
			h.hub.Route()
		case <-h.writesDone:
			return
		}
	}
}

// newest returns the newest revision that a client may know.
func (h *liveHub) newest() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int64(len(h.keyAt)) - 1
}

// A liveWatch is a watch as its client knows it.
type liveWatch struct {
	key  string // empty: all
	next int64  // first revision that the watch must get; 0: the one after its creation
}

// nextExpected returns the first revision in [w.next, to] that has an event for the watch.
func (h *liveHub) nextExpected(w *liveWatch, to int64) (rev int64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for rev := w.next; rev <= to; rev++ {
		if w.key == "" || w.key == h.keyAt[rev] {
			return rev, true
		}
	}
	return 0, false
}

// A liveClient has one stream. One goroutine makes requests, and another one consumes.
type liveClient struct {
	*liveHub
	*Stream
	done chan struct{} // closed after the last request

	mu      sync.Mutex
	created []*liveWatch // watches whose creation was not reported yet

	watches           map[int64]*liveWatch // watches that were reported
	lastRev           int64                // newest revision in an event or a creation
	events            int
	progressResponses int // number of responses to progress requests
}

// sendRequests creates and cancels watches and requests progress at random, until the last write.
func (c *liveClient) sendRequests(rnd *rand.Rand) {
	defer close(c.done)
	for {
		select {
		case <-c.writesDone:
			return
		default:
		}
		for c.Full() {
			select {
			case <-c.drained:
			case <-c.writesDone:
				return
			case <-time.After(time.Minute):
				c.t.Error("no room")
				return
			}
		}

		switch id := int64(1 + rnd.IntN(4)); rnd.IntN(6) {
		case 0, 1:
			c.create(id, rnd)
		case 2:
			c.Cancel(id)
		case 3, 4:
			c.AskProgress()
		case 5:
			time.Sleep(rand.N(300 * time.Microsecond)) // lets responses arrive meanwhile
		}
	}
}

func (c *liveClient) create(id int64, rnd *rand.Rand) {
	w := &liveWatch{}
	spec := Watch{Key: []byte{0}, End: []byte{0}, Notify: true, PrevKV: rnd.IntN(2) == 0}
	if rnd.IntN(2) == 0 {
		w.key = liveKeys[rnd.IntN(len(liveKeys))]
		spec.Key = []byte(w.key)
		spec.End = nil
	}
	if rnd.IntN(2) == 0 {
		w.next = max(2, c.newest()-rnd.Int64N(12)) // the first write is revision 2
		spec.Start = w.next
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Has(id) {
		return
	}
	c.created = append(c.created, w)
	if _, err := c.Create(id, spec); err != nil {
		c.t.Error(err)
	}
}

func (c *liveClient) consume() {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for {
		c.reading.RLock()
		u, ok, err := c.Next()
		c.reading.RUnlock()
		if err != nil {
			c.t.Error(err)
			return
		}
		if ok {
			c.checkUpdate(u)
			continue
		}

		select {
		case <-c.Wake():
		case <-tick.C:
			c.Notify()
		case <-c.done:
			return
		}
	}
}

// checkUpdate checks an update against the written history, and records it.
func (c *liveClient) checkUpdate(u Update) {
	w := c.watches[u.ID]
	// The watch must be known, except in a creation or an update for all watches.
	if (w == nil) != (u.Kind == Created || u.ID == allWatches) {
		c.t.Errorf("%+v, of watch %+v", u, w)
		return
	}

	switch u.Kind {
	case Created:
		c.mu.Lock()
		w, c.created = c.created[0], c.created[1:]
		c.mu.Unlock()
		if w.next == 0 {
			w.next = u.Rev + 1
		}
		c.watches[u.ID] = w
		c.lastRev = max(c.lastRev, u.Rev)
	case Canceled:
		delete(c.watches, u.ID)
	case Events:
		for _, e := range u.Events {
			if want, ok := c.nextExpected(w, e.Rev()); !ok || want != e.Rev() {
				c.t.Errorf("watch %d %+v got %d, want %d, %t", u.ID, *w, e.Rev(), want, ok)
			}
			w.next = e.Rev() + 1
			c.events++
		}
		c.lastRev = max(c.lastRev, w.next-1)
	case Progress:
		if u.ID == allWatches {
			c.progressResponses++
			if u.Rev < c.lastRev {
				c.t.Errorf("progress of %d behind %d", u.Rev, c.lastRev)
			}
		}

		for id, w := range c.watches {
			if u.ID != allWatches && u.ID != id {
				continue
			}
			if rev, ok := c.nextExpected(w, u.Rev); ok {
				c.t.Errorf("progress of %d, but watch %d has not received revision %d", u.Rev, id, rev)
			}
			if u.ID == id && u.Rev < w.next-1 {
				c.t.Errorf("watch %d at revision %d got progress of %d", id, w.next-1, u.Rev)
			}
			w.next = max(w.next, u.Rev+1)
		}
	}
}

// Streams report correctly in any interleaving of writers, routing, requests and consumers.
// Creations come first and ends last. Between them no event is missing or comes twice. Progress
// is neither newer than the events that were delivered nor older than the last report.
func TestHub_manyGoroutines(t *testing.T) {
	for name, limits := range map[string]hubLimits{
		"wide":   {streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay},
		"narrow": {60, 3, 300, 500, replayLimits{revisions: 3, bytes: 60}},
	} {
		t.Run(name, func(t *testing.T) {
			h := &liveHub{hubFixture: newHubFixture(t, limits), writesDone: make(chan struct{}), keyAt: make([]string, 2), writes: testkit.Cases(2000, 10000)}
			var all sync.WaitGroup
			var clients []*liveClient
			for i := range uint64(3) {
				c := &liveClient{liveHub: h, Stream: h.hub.NewStream(), done: make(chan struct{}), watches: map[int64]*liveWatch{}}
				clients = append(clients, c)
				all.Go(func() { c.sendRequests(rand.New(rand.NewPCG(i, 9))) })
				all.Go(c.consume)
			}

			all.Go(h.route)
			h.writeAll()
			all.Wait()

			for i, c := range clients {
				if c.Close(); c.events == 0 || c.progressResponses == 0 {
					t.Errorf("client %d saw %d events, and %d times progress", i, c.events, c.progressResponses)
				}
			}
			if h.hub.bytes.Load() != 0 || h.hub.watchCount.Load() != 0 {
				t.Errorf("%d bytes, %d watches are left", h.hub.bytes.Load(), h.hub.watchCount.Load())
			}
		})
	}
}
