package probe

import "sync"

// onceValues is sync.OnceValues for a function that waits for the network. Concurrent callers wait for
// a channel, because waiting for a mutex would stop the clock of a test in fake time.
func onceValues[T, U any](f func() (T, U)) func() (T, U) {
	once := sync.OnceValues(f)
	turn := make(chan struct{}, 1)

	return func() (T, U) {
		turn <- struct{}{}
		defer func() { <-turn }()
		return once()
	}
}

// onceValue is onceValues for one result.
func onceValue[T any](f func() T) func() T {
	once := onceValues(func() (T, any) { return f(), nil })

	return func() T {
		value, _ := once()
		return value
	}
}
