package token

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// tryLogin attempts a login and returns how long it had to wait.
func tryLogin(t *testing.T, th *Throttle, user, source string, correctPassword bool) (waited time.Duration, err error) {
	t.Helper()
	begun := time.Now()
	a, err := th.Enter(t.Context(), user, source)
	waited = time.Since(begun)
	if err != nil {
		return waited, err
	}
	a.Try()
	if correctPassword {
		a.Right()
	}
	a.Leave()
	return waited, nil
}

func failLogins(t *testing.T, th *Throttle, user, source string, times int) {
	t.Helper()
	for range times {
		if _, err := tryLogin(t, th, user, source, false); err != nil {
			t.Fatal(err)
		}
	}
}

// The delay for one pair of user and source grows with each failure. Other users and other sources
// are not delayed.
func TestThrottle_delays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		for i, want := range []int64{0, 0, 0, 100, 200, 400, 800, 1600, 3200} {
			if waited, err := tryLogin(t, th, "root", "10.0.0.1", false); err != nil || waited.Milliseconds() != want {
				t.Errorf("login %d waited %v, %v; want %d ms", i+1, waited, err, want)
			}
		}
		if waited, err := tryLogin(t, th, "root", "10.0.0.1", true); !errors.Is(err, ErrSlowed) || waited != 0 {
			t.Errorf("a login that is due in 6.4 s: %v after %v", err, waited)
		}

		// "roo" and "t10.0.0.1" concatenate to the same string as the delayed pair.
		for user, source := range map[string]string{"root": "10.0.0.2", "alice": "10.0.0.1", "roo": "t10.0.0.1"} {
			if waited, err := tryLogin(t, th, user, source, true); err != nil || waited != 0 {
				t.Errorf("%s from %s waited %v, %v", user, source, waited, err)
			}
		}

		for range 20 {
			time.Sleep(maxDelay - maxWait)
			if waited, err := tryLogin(t, th, "root", "10.0.0.1", false); err != nil || waited > maxWait {
				t.Errorf("after the longest delay: %v, %v", waited, err)
			}
		}

		time.Sleep(maxDelay)
		if waited, err := tryLogin(t, th, "root", "10.0.0.1", true); err != nil || waited != 0 {
			t.Errorf("the correct password after the delay: %v, %v", waited, err)
		}
		if len(th.pairs) != 0 {
			t.Errorf("%d pairs are remembered after the right password", len(th.pairs))
		}

		failed, waited, refused := th.Counts()
		if failed != 29 || waited != 23 || refused != 1 {
			t.Errorf("counted %d failures, %d delays, %d refusals", failed, waited, refused)
		}
	})
}

func TestThrottle_forgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		failLogins(t, th, "root", "a", 8)
		time.Sleep(failureTTL + time.Second)
		failLogins(t, th, "other", "a", 8)
		if n := len(th.pairs); n != 1 {
			t.Errorf("%d pairs are remembered", n)
		}
		if waited, err := tryLogin(t, th, "root", "a", false); err != nil || waited != 0 {
			t.Errorf("%v, %v", waited, err)
		}
	})
}

// Concurrent logins of one pair cannot bypass the delays. Those that would wait too long are refused.
func TestThrottle_manyAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		begun := time.Now()
		var work sync.WaitGroup
		for range 2 * maxQueued {
			work.Go(func() {
				_, err := tryLogin(t, th, "root", "a", false)
				if err != nil && !errors.Is(err, ErrSlowed) && !errors.Is(err, ErrBusy) {
					t.Error(err)
				}
			})
		}
		work.Wait()

		if took := time.Since(begun); took > 2*maxWait {
			t.Errorf("the logins were blocked for %v", took)
		}
		if failed, _, _ := th.Counts(); failed > 9 {
			t.Errorf("%d passwords were checked, want at most 9", failed)
		}
	})
}

// Concurrent logins with the correct password are not delayed.
func TestThrottle_concurrentValidLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		var work sync.WaitGroup
		for range maxQueued {
			work.Go(func() {
				if waited, err := tryLogin(t, th, "root", "a", true); err != nil || waited != 0 {
					t.Error(waited, err)
				}
			})
		}
		work.Wait()
	})
}

// Memory is bounded, and a flood of invented user names does not evict the pairs that are delayed.
func TestThrottle_bounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		failLogins(t, th, "root", "a", 8)
		for i := range 3 * maxPairs {
			failLogins(t, th, fmt.Sprint("made up ", i), "a", 1)
		}

		if n := len(th.pairs); n > maxPairs+1 {
			t.Errorf("%d pairs are remembered", n)
		}
		if waited, err := tryLogin(t, th, "root", "a", true); err != nil || waited != 3200*time.Millisecond {
			t.Errorf("the delay was forgotten: %v, %v", waited, err)
		}

		// Fill the queue of delayed logins.
		for i := range maxDelayed {
			failLogins(t, th, fmt.Sprint("made up ", i), "b", freeFailures)
		}
		failLogins(t, th, "root", "b", freeFailures)

		var work sync.WaitGroup
		for i := range maxDelayed {
			work.Go(func() {
				if _, err := tryLogin(t, th, fmt.Sprint("made up ", i), "b", false); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()

		if _, err := tryLogin(t, th, "root", "b", false); !errors.Is(err, ErrSlowed) {
			t.Errorf("with a full queue: %v", err)
		}
		if waited, err := tryLogin(t, th, "root", "c", true); err != nil || waited != 0 {
			t.Errorf("a login without earlier failures, with a full queue: %v, %v", waited, err)
		}
		work.Wait()
	})
}

// A login that is canceled before its password is checked does not count as a failure or increase the delay.
func TestThrottle_canceledLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		first, err := th.Enter(t.Context(), "root", "a")
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := th.Enter(ctx, "root", "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}

		first.Leave()
		if failed, _, _ := th.Counts(); failed != 0 || len(th.pairs) != 0 {
			t.Errorf("%d failures, %d pairs", failed, len(th.pairs))
		}

		failLogins(t, th, "root", "a", 7)
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begun := time.Now()
		if _, err := th.Enter(ctx, "root", "a"); !errors.Is(err, ErrSlowed) || time.Since(begun) != 0 {
			t.Errorf("with a deadline shorter than the delay: %v", err)
		}

		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, err := th.Enter(ctx, "root", "a"); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}

		// Seven failures cause a delay of 1.6 s, of which one second has passed.
		if waited, err := tryLogin(t, th, "root", "a", true); err != nil || waited != 600*time.Millisecond {
			t.Errorf("%v, %v", waited, err)
		}
	})
}

// abandon starts a login and cancels it before its password is checked. It returns how long the
// login had to wait.
func abandon(t *testing.T, th *Throttle, password string) time.Duration {
	t.Helper()
	begun := time.Now()
	a, err := th.Enter(t.Context(), "app", "10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	a.Try()
	a.Unchecked(password)
	a.Leave()
	return time.Since(begun)
}

func TestThrottle_uncheckedRetriesAreNotFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		for _, password := range []string{"old", "new"} {
			for range 50 {
				abandon(t, th, password)
			}
			if _, err := tryLogin(t, th, "app", "10.0.0.1", true); err != nil {
				t.Fatal(err)
			}
		}
		if failed, waited, refused := th.Counts(); failed+waited+refused != 0 {
			t.Errorf("%d failed, %d waited, %d refused", failed, waited, refused)
		}
	})
}

// Canceled guesses have the same delays as those in TestThrottle_delays.
func TestThrottle_uncheckedGuessesAreDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		for i, want := range []int64{0, 0, 0, 100, 200, 400, 800, 1600, 3200} {
			if waited := abandon(t, th, fmt.Sprint("guess", i)); waited.Milliseconds() != want {
				t.Errorf("guess %d waited %v, want %d ms", i+1, waited, want)
			}
		}
		if failed, _, _ := th.Counts(); failed != 8 {
			t.Errorf("%d failed, want all but one of 9", failed)
		}
	})
}

// guess fails a login with a password, and reports whether it was a repeat.
func guess(t *testing.T, th *Throttle, hash, password string) bool {
	t.Helper()
	a, err := th.Enter(t.Context(), "app", "10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Leave()
	a.Try()
	return a.Repeats([]byte(hash), password)
}

func TestThrottle_repeatsAreOneGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		for round := range 50 {
			for _, password := range []string{"old", "older"} {
				if repeated := guess(t, th, "hash", password); repeated != (round > 0) {
					t.Fatalf("round %d: %q is a repeat: %t", round, password, repeated)
				}
			}
		}
		if _, err := tryLogin(t, th, "app", "10.0.0.1", true); err != nil {
			t.Fatal(err)
		}
		if failed, waited, refused := th.Counts(); failed != 100 || waited+refused != 0 {
			t.Errorf("%d failed, %d waited, %d refused", failed, waited, refused)
		}

		if !guess(t, th, "hash", "old") {
			t.Error("after a success, the wrong password is checked again")
		}
		if guess(t, th, "new hash", "old") {
			t.Error("after a change of password, it is not checked again")
		}
	})
}

// Repeats between the guesses change none of the delays of TestThrottle_delays.
func TestThrottle_repeatsBuyNoGuesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th := NewThrottle()
		guess(t, th, "hash", "first")
		for i, want := range []int64{0, 0, 100, 200, 400, 800, 1600, 3200} {
			begun := time.Now()
			guess(t, th, "hash", "first")
			guess(t, th, "hash", fmt.Sprint("guess", i))
			if waited := time.Since(begun); waited.Milliseconds() != want {
				t.Errorf("guess %d waited %v, want %d ms", i+2, waited, want)
			}
		}
		if n := len(th.pairs[keyOf("app", "10.0.0.1")].wrong); n != maxWrong {
			t.Errorf("%d passwords are remembered, want %d", n, maxWrong)
		}
	})
}
