package testkit

import (
	"errors"
	"testing"
	"time"
)

var errFalse = errors.New("the condition is false")

// Until waits until condition returns true, and fails the test after a minute. The condition
// should be cheap. The timeout is long so that a busy machine does not fail the test. In fake time,
// a long wait ends up to 2 % late.
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	poll(t, time.Minute, 2*time.Millisecond, what, func() error {
		if !condition() {
			return errFalse
		}
		return nil
	})
}

// UntilNoError waits until check returns nil. After the timeout, it fails the test with the last error.
func UntilNoError(t testing.TB, timeout time.Duration, what string, check func() error) {
	t.Helper()
	poll(t, timeout, 20*time.Millisecond, what, check)
}

func poll(t testing.TB, timeout, interval time.Duration, what string, check func() error) {
	t.Helper()
	began := time.Now()
	deadline := began.Add(timeout)
	for {
		start := time.Now()
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: timed out after %v: %v", what, timeout, err)
		}

		// An expensive check must leave the CPU to whatever the test is waiting for. In fake time, a check
		// seems to be free, so the pause also grows with the length of the wait.
		pause := max(interval, 2*time.Since(start), time.Since(began)/50)
		time.Sleep(min(pause, time.Second))
	}
}
