package probe

import "sync"

// onceValue is sync.OnceValue for a function that waits for the network. Concurrent callers wait for
// a channel, because waiting for a mutex would stop the clock of a test in fake time.
func onceValue[T any](f func() T) func() T {
	once := sync.OnceValue(f)
	turn := make(chan struct{}, 1)

	return func() T {
		turn <- struct{}{}
		defer func() { <-turn }()
		return once()
	}
}
