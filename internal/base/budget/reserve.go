package budget

import "fmt"

// Reserve takes n bytes from the clients' capacity for a job of the server that can be skipped, until release is
// called. It does not wait, and fails unless clients keep what they hold and a sixteenth of the limit. minOwn is a
// lower bound of the server's own data, whose measurement may be old or missing.
func (b *Budget) Reserve(n, minOwn int64) (release func(), err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	unmeasured := max(minOwn-b.serverBytes, 0)
	capacity := min(b.headroom()-unmeasured, b.maxCapacity())
	if free := capacity - b.used - b.limit.Load()/16; n > free {
		return nil, fmt.Errorf("it needs about %d MiB of memory, and %d MiB are available", n>>20, max(free, 0)>>20)
	}

	b.used += n
	b.peak = max(b.peak, b.used)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.used -= n
		b.serveWaiters()
	}, nil
}
