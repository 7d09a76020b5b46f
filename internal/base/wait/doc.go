// Package wait has helpers for loops and requests that wait: a sleep that a context can cancel,
// exponential backoff, a wake-up signal, a timer that many requests share, the size of a batch, and the
// error of a call that waits for no response.
//
// It imports no other package of conclave, and owns no goroutine.
package wait
