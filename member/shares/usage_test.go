package shares

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"
)

func TestPrefixOf(t *testing.T) {
	for key, want := range map[string]string{
		"": "", "k": "", "/": "", "/k": "", "a/b": "a/", "/registry/pods/ns/p": "/registry/pods/", "/registry/x": "/registry/",
		"a/b/c/d": "a/b/", "//x/y": "//x/", "service/pg/leader": "service/pg/",
	} {
		if got := string(prefixOf([]byte(key))); got != want {
			t.Errorf("%q is counted for %q, want %q", key, got, want)
		}
	}
}

// The heaviest clients are tracked however many one-time clients there are, and the totals stay exact.
func TestUsage_keepsHeaviest(t *testing.T) {
	var u Usage
	now := time.Now()
	const rounds = 20_000
	for n := range rounds {
		now = now.Add(time.Millisecond)
		if n > rounds/2 {
			u.Add(now, Caller{Name: "late"}, []byte("/late/x"), Counts{Refused: 1})
		}
		u.Add(now, Caller{Name: fmt.Sprint("once", n)}, fmt.Appendf(nil, "once%d/x", n), Counts{Writes: 1})
		u.Add(now, Caller{Name: fmt.Sprint("often", n%10)}, []byte("/often/x"), Counts{Reads: 1, BytesOut: 7})
	}

	callers, prefixes := u.Top()
	if len(callers) > maxTracked+1 || len(prefixes) > maxTracked+1 {
		t.Errorf("%d callers and %d prefixes are known", len(callers), len(prefixes))
	}
	if first := callers[0]; first.Of.Name != "late" || first.Refused < rounds/2*9/10 {
		t.Errorf("the top client is %s with %+v, want the late one with the most requests", first.Of, first.Counts)
	}

	var sum Counts
	for i, c := range callers {
		sum = sum.Plus(c.Counts)
		// The ten frequent readers come next, with exact counts. The zero Caller stands for all untracked clients.
		if i > 0 && i < 11 && c.Reads != rounds/10 && c.Of != (Caller{}) {
			t.Errorf("place %d has %s with %d reads", i, c.Of, c.Reads)
		}
	}
	if sum.Reads != rounds || sum.Refused != rounds/2-1 || sum.Writes != rounds || sum.BytesOut != 7*rounds {
		t.Errorf("the totals are %+v", sum)
	}
	if last := callers[len(callers)-1]; last.Of != (Caller{}) || last.Writes < rounds-maxTracked {
		t.Errorf("the others are %+v", last)
	}
}

// Counting a request needs neither an allocation nor a lock. That also holds for most requests of untracked
// clients.
func TestUsage_costsNothing(t *testing.T) {
	var u Usage
	now := time.Now()
	for n := range maxTracked + 1 {
		u.Add(now, user(n), fmt.Appendf(nil, "%d/x", n), Counts{Writes: 1})
	}
	for _, mu := range []*sync.Mutex{&u.callers.mu, &u.prefixes.mu} { // adding would hang if it waited for others
		mu.Lock()
		defer mu.Unlock()
	}
	for caller, key := range map[Caller]string{user(maxTracked): "7/x", {Name: "new"}: "/registry/pods/a/b"} {
		key := []byte(key)
		if n := testing.AllocsPerRun(100, func() { u.Add(now, caller, key, Counts{Writes: 1}) }); n > 0 {
			t.Errorf("counting a request of %s takes %v allocations", caller, n)
		}
	}
}

func TestCaller_address(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1": "address 192.0.2.1", "::ffff:192.0.2.1": "address 192.0.2.1", "::1": "address ::1",
		"2001:db8:1:2:3::4": "address 2001:db8:1:2::/64", "fe80::1%eth0": "address fe80::/64",
	} {
		if got := At(netip.MustParseAddr(addr)).String(); got != want {
			t.Errorf("%s is %s, want %s", addr, got, want)
		}
	}
	if c := At(netip.Addr{}); c.String() != "address local socket" || c.IsMember() {
		t.Errorf("a client at a socket file is %s", c)
	}
	if got := (Caller{Name: "a\x1b[2J"}).String(); got != `user "a\x1b[2J"` {
		t.Errorf("a name with a control character is %s", got)
	}
}
