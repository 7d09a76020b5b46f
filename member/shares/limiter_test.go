package shares

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func forUser(name string, l *conclavepb.Limit) *conclavepb.Limit {
	l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_User{User: name}}
	return l
}

func forRole(name string, l *conclavepb.Limit) *conclavepb.Limit {
	l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Role{Role: name}}
	return l
}

func forPrefix(prefix string, l *conclavepb.Limit) *conclavepb.Limit {
	l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{Prefix: []byte(prefix)}}
	return l
}

func newLimiter(limits ...*conclavepb.Limit) *Limiter {
	l := &Limiter{}
	l.Set(limits)
	return l
}

func put(user, key string, roles ...string) Request {
	return Request{Caller: Caller{Name: user}, Roles: roles, Write: true, Bytes: fixedSize(100), Touches: func(prefix []byte) bool { return bytes.HasPrefix([]byte(key), prefix) }}
}

// fixedSize returns a Sizes that reports n bytes for every prefix.
func fixedSize(n int) Sizes { return func([]byte) int { return n } }

func get(user, key string, roles ...string) Request {
	r := put(user, key, roles...)
	r.Write = false
	return r
}

// reserve returns how long a request would have to wait.
func reserve(t *testing.T, l *Limiter, r Request) (time.Duration, error) {
	wait, _, err := l.reserve(t.Context(), l.matching(r), r, time.Now())
	return wait, err
}

// runClients sends requests from n clients, each after the response to the last one, for ten seconds. It
// returns how many were let through and refused.
func runClients(t *testing.T, l *Limiter, n int, r Request) (done, refused int) {
	type result struct{ done, refused int }
	results := make(chan result)
	end := time.Now().Add(10 * time.Second)
	for range n {
		go func() {
			var got result
			for time.Now().Before(end) {
				if _, _, err := l.Admit(t.Context(), r); err != nil {
					got.refused++
					time.Sleep(100 * time.Millisecond)
					continue
				}
				got.done++
				time.Sleep(10 * time.Millisecond)
			}
			results <- got
		}()
	}

	for range n {
		r := <-results
		done += r.done
		refused += r.refused
	}
	return done, refused
}

// Clients that wait for their responses are slowed down to the rate, and get no error.
func TestLimiter_slowsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 50}))
		if done, refused := runClients(t, l, 10, put("alice", "k")); done < 500 || done > 600 || refused > 0 {
			t.Errorf("%d requests passed in 10 s at a limit of 50/s, and %d were rejected", done, refused)
		}
		if done, _ := runClients(t, l, 10, get("alice", "k")); done < 5000 {
			t.Errorf("only %d reads were done, which have no limit", done)
		}
		if done, _ := runClients(t, l, 10, put("bob", "k")); done < 5000 {
			t.Errorf("only %d writes of another user were done", done)
		}
	})
}

// Requests that would wait too long are rejected, and the others still get the full rate.
func TestLimiter_refuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 50}))
		done, refused := runClients(t, l, 500, put("alice", "k"))
		if done < 500 || done > 700 || refused == 0 {
			t.Errorf("%d requests passed in 10 s at a limit of 50/s, and %d were rejected", done, refused)
		}

		_, _, err := l.Admit(t.Context(), put("alice", "k"))
		var limit *LimitError
		for err == nil {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond) // the wait must not exceed the deadline
			_, _, err = l.Admit(ctx, put("alice", "k"))
			cancel()
		}
		if !errors.As(err, &limit) || err.Error() != `user "alice" may have 50 writes a second on each member` {
			t.Errorf("refused with %v", err)
		}

		if s := l.States()[0]; s.GetRefused() != uint64(refused)+1 || s.GetDelayed() == 0 {
			t.Errorf("%d refusals were counted of %d", s.GetRefused(), refused+1)
		}
	})
}

// Requests without a limit do not wait for rate-limited ones.
func TestLimiter_othersDoNotWait(t *testing.T) {
	l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 1}), forPrefix("/jobs/", &conclavepb.Limit{Writes: 1}))
	l.mu.Lock() // as another request does
	defer l.mu.Unlock()
	if chargeResponse, _, err := l.Admit(t.Context(), put("bob", "k")); chargeResponse != nil || err != nil {
		t.Errorf("a request without a limit is counted, or got %v", err)
	}
}

// A timed-out request gets no rate-limit error if it is within the limit.
func TestLimiter_expired(t *testing.T) {
	l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 1}))
	ctx, cancel := context.WithDeadline(t.Context(), time.Now().Add(-time.Hour))
	defer cancel()
	if _, _, err := l.Admit(ctx, put("alice", "k")); err != nil {
		t.Error(err)
	}
}

// The first request beyond the burst waits. The burst refills after a pause.
func TestLimiter_burst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 5}))
		for range 2 {
			for n := range 5 {
				if wait, err := reserve(t, l, put("alice", "k")); wait > 0 || err != nil {
					t.Errorf("request %d waits %v, %v", n, wait, err)
				}
			}
			if wait, err := reserve(t, l, put("alice", "k")); wait != 200*time.Millisecond || err != nil {
				t.Errorf("the one after the burst waits %v, %v", wait, err)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// A role's limit applies to each user separately, and a user's own limit overrides it. The limit of a prefix
// is shared by all users.
func TestLimiter_matching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forRole("apps", &conclavepb.Limit{Writes: 10}), forUser("alice", &conclavepb.Limit{Writes: 30}),
			forPrefix("/jobs/", &conclavepb.Limit{Writes: 20}))
		for _, c := range []struct {
			r    Request
			rate int
		}{
			{put("alice", "k", "apps"), 30}, {put("bob", "k", "apps"), 10}, {put("carol", "k", "apps"), 10},
			{put("dave", "/jobs/1"), 20}, {put("alice", "/jobs/1", "apps"), 20},
		} {
			if done, _ := runClients(t, l, 4, c.r); done < 10*c.rate || done > 12*c.rate {
				t.Errorf("%s made %d requests in 10 s at a limit of %d/s", c.r.Caller, done, c.rate)
			}
			time.Sleep(time.Minute)
		}

		counts := make(chan int)
		for _, name := range []string{"dave", "erin"} {
			go func() {
				done, _ := runClients(t, l, 2, put(name, "/jobs/1"))
				counts <- done
			}()
		}
		if done := <-counts + <-counts; done < 200 || done > 240 {
			t.Errorf("two users made %d requests in 10 s under the prefix, at a limit of 20/s", done)
		}
	})
}

// A large response is charged to later requests. It is sent even if it exceeds the limit for one second.
func TestLimiter_bytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forUser("alice", &conclavepb.Limit{Bytes: 1000}))
		r := get("alice", "k")
		r.Bytes = fixedSize(0)
		chargeResponse, _, err := l.Admit(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}

		chargeResponse(fixedSize(5000))
		if _, _, err := l.Admit(t.Context(), r); err == nil {
			t.Error("a large response was not charged to the limit")
		}

		time.Sleep(4 * time.Second)
		if _, _, err := l.Admit(t.Context(), r); err != nil {
			t.Errorf("still rejected after the limit has refilled: %v", err)
		}

		chargeResponse(fixedSize(1 << 40))
		chargeResponse(fixedSize(1 << 40))
		time.Sleep(maxDebt)
		if _, _, err := l.Admit(t.Context(), r); err != nil {
			t.Errorf("after the longest time that a caller is refused: %v", err)
		}
	})
}

// A limit that only reports lets everything through, and counts what it would have refused. It does
// not hide another limit.
func TestLimiter_reportOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(forUser("alice", &conclavepb.Limit{Writes: 1, ReportOnly: true}), forPrefix("/jobs/", &conclavepb.Limit{Writes: 1}))
		reported := 0
		for range 100 {
			_, over, err := l.Admit(t.Context(), put("alice", "k"))
			if err != nil {
				t.Fatal(err)
			}
			reported += len(over)
		}
		if reported < 98 {
			t.Errorf("%d of 99 requests beyond the limit were reported", reported)
		}

		var err error
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, _, e := l.Admit(ctx, put("alice", "/jobs/1"))
			cancel()
			err = errors.Join(err, e)
		}
		if err == nil || !strings.Contains(err.Error(), `prefix "/jobs/"`) {
			t.Errorf("the other limit refused with %v", err)
		}
	})
}

// Users with few requests do not stay in memory. Changing one limit does not reset the usage of others.
func TestLimiter_memory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		role := forRole("apps", &conclavepb.Limit{Writes: 1})
		user := forUser("alice", &conclavepb.Limit{Writes: 1})
		l := newLimiter(role)

		for n := range 5 * minSweepSize {
			if _, _, err := l.Admit(t.Context(), put(strings.Repeat("x", n), "k", "apps")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if n := len(l.limits.Load().roles["apps"].paces); n > minSweepSize {
			t.Errorf("%d users are in memory", n)
		}

		for range 2 {
			_, _, _ = l.Admit(t.Context(), put("bob", "k", "apps"))
		}
		l.Set([]*conclavepb.Limit{role, user})
		if wait, err := reserve(t, l, put("bob", "k", "apps")); wait == 0 && err == nil {
			t.Error("changing one limit reset the usage of another")
		}
	})
}
