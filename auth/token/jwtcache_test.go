package token

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func newHMAC(t testing.TB, ttl time.Duration) *JWT {
	t.Helper()
	j, err := newJWT("HS256", []byte("a secret of some length"), nil, ttl)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func issue(t testing.TB, j *JWT, user string) string {
	t.Helper()
	text, err := j.Issue("", user, 7)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// A verified token is cached until it expires, and no other token matches its cache entry.
func TestJWT_cache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newHMAC(t, time.Minute)
		text := issue(t, j, "alice")
		first, err := j.Identify("", text)
		if err != nil || first.User != "alice" || first.Revision != 7 {
			t.Fatal(first, err)
		}

		j.verifyKey = []byte("another secret") // verifying the token again would now fail
		if cached, err := j.Identify("", text); err != nil || cached != first {
			t.Errorf("a cached token: %v, %v", cached, err)
		}

		for _, forged := range []string{text + "x", text[:len(text)-1], ""} {
			if id, err := j.Identify("", forged); err == nil {
				t.Errorf("%q was accepted as %s's token", forged, id.User)
			}
		}
		if n := len(j.cache.young) + len(j.cache.old); n != 1 {
			t.Errorf("%d tokens are cached, want 1", n)
		}

		time.Sleep(time.Minute - time.Nanosecond)
		if _, err := j.Identify("", text); err != nil {
			t.Errorf("just before expiry: %v", err)
		}

		time.Sleep(time.Nanosecond)
		j.verifyKey = j.signKey
		if _, err := j.Identify("", text); err == nil {
			t.Error("an expired token was accepted")
		}
		if n := len(j.cache.young) + len(j.cache.old); n != 0 {
			t.Errorf("%d tokens are still cached after expiry", n)
		}
	})
}

// A member's scope changes when its cluster gets an incarnation ID.
func TestJWT_cacheChecksIncarnation(t *testing.T) {
	j := newHMAC(t, time.Hour)
	text, err := j.Issue("one", "alice", 7)
	if err != nil {
		t.Fatal(err)
	}
	for _, scope := range []string{"two", "one", "two"} {
		if _, err := j.Identify(scope, text); (err == nil) != (scope == "one") {
			t.Errorf("in incarnation %s: %v", scope, err)
		}
	}
}

func TestJWT_cacheIsBounded(t *testing.T) {
	j := newHMAC(t, time.Hour)
	used := issue(t, j, "used")
	id, err := j.Identify("", used)
	if err != nil {
		t.Fatal(err)
	}

	for i := range 3 * maxCachedTokens {
		if _, err := j.Identify("", issue(t, j, fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
		if i%1000 == 0 {
			if cached, err := j.Identify("", used); err != nil || cached != id {
				t.Fatalf("a token in use was evicted from the cache: %v, %v", cached, err)
			}
		}
	}

	if n := len(j.cache.young) + len(j.cache.old); n > 2*maxCachedTokens {
		t.Errorf("%d tokens are cached", n)
	}
}

// The benchmark measures how long it takes to identify the user of each request.
func BenchmarkJWT_identify(b *testing.B) {
	key, _ := rsaPair(b)
	j, err := newJWT("RS256", key, nil, time.Hour)
	if err != nil {
		b.Fatal(err)
	}
	text := issue(b, j, "alice")

	b.Run("verified each time", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, _, err := j.Verify(text); err != nil {
				b.Fatal(err)
			}
		}
	})

	b.Run("known", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := j.Identify("", text); err != nil {
				b.Fatal(err)
			}
		}
	})
}
