package diagnosis

import "sync"

// mapParallel calls get for all items at the same time, and returns the results in their order.
func mapParallel[T, R any](items []T, get func(T) R) []R {
	out := make([]R, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { out[i] = get(item) })
	}
	wg.Wait()
	return out
}
