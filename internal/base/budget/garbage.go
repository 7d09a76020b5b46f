package budget

import (
	"sync"
	"sync/atomic"
	"time"
)

// headroomCheckInterval is how long AwaitRoom skips measuring the heap after it has found enough free memory.
const headroomCheckInterval = time.Millisecond

// A Heap is the memory that Go manages.
type Heap interface {
	// InUse returns its size in bytes, with garbage.
	InUse() int64
	// Collect returns when the garbage is freed.
	Collect()
}

// A collector frees garbage before its memory is needed again. Go's memory limit is soft: an allocation succeeds
// at once, and a collection only follows.
type collector struct {
	heap           Heap
	lastHeadroomAt atomic.Pointer[time.Time] // when AwaitRoom last found room

	mu          sync.Mutex // held during a collection, so that others wait for it
	minHeapSize int64      // the lowest size of the heap since the last collection
}

// Manage makes large holds and AwaitRoom collect the garbage of a heap that is nearly full.
func (b *Budget) Manage(heap Heap) { b.collector.Store(&collector{heap: heap}) }

// RuntimeLimit returns the value for debug.SetMemoryLimit. That is GOMEMLIMIT, unless it leaves too little
// of the system's limit for memory that Go does not count.
func (b *Budget) RuntimeLimit() int64 { return min(b.limit.Load(), b.safeHeap()) }

// safeHeap returns the size of the heap up to which the system does not kill the process.
func (b *Budget) safeHeap() int64 {
	system := b.system.Load()
	sockets := b.connections.Load() / 8 // the kernel needs about 4 KiB for each
	return system - system/8 - min(sockets, system/16)
}

// collectAfterGrowth collects garbage if the heap is nearly full. It checks each time that a hold grows past a multiple of 1/32
// of the limit. b.mu is not held.
func (b *Budget) collectAfterGrowth(oldSize, newSize int64) {
	if newSize <= smallHold {
		return
	}
	c := b.collector.Load()
	step := max(b.limit.Load()/32, smallHold)
	if c == nil || oldSize/step == newSize/step {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heap.InUse()+newSize > b.RuntimeLimit() {
		c.collect()
	}
}

// AwaitRoom is for small allocations that no hold covers, and that thousands of connections can make at once.
// If these have outrun the collector, it waits for a collection. It returns false if the heap is full even then.
// The Budget may be nil.
func (b *Budget) AwaitRoom() bool {
	if b == nil {
		return true
	}
	c := b.collector.Load()
	if c == nil || !b.hasManyConnections() {
		return true
	}
	if seen := c.lastHeadroomAt.Load(); seen != nil && time.Since(*seen) < headroomCheckInterval {
		return true
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	inUse := c.heap.InUse()
	safe := b.safeHeap()
	c.minHeapSize = min(c.minHeapSize, inUse)
	if inUse <= safe {
		c.lastHeadroomAt.Store(new(time.Now()))
		return true
	}
	if mayHaveGarbage := inUse-c.minHeapSize > safe/64; mayHaveGarbage {
		c.collect()
	}
	return c.minHeapSize <= safe
}

// collect frees the garbage. c.mu is held.
func (c *collector) collect() {
	c.heap.Collect()
	c.minHeapSize = c.heap.InUse()
}
