package dnssrv

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/base/dnswait"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// The first lookup leaves half of its time to the caller, and the next does not wait.
func TestResolver_silentServerIsAwaitedOnce(t *testing.T) {
	t.Parallel()
	good := startFake(t, respondWith(t, dns.RcodeSuccess, "m.example.com. 5 IN A 192.0.2.1", "1.2.0.192.in-addr.arpa. 5 IN PTR m.example.com."))
	r := newSystemResolver(t, "", "options timeout:10\n", startFake(t, silent).addr, good.addr)
	begun := time.Now()

	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	if _, err := r.LookupHost(ctx, "m.example.com"); err != nil {
		t.Error(err)
	}
	if names, err := r.lookupPTR(t.Context(), "192.0.2.1"); !slices.Equal(names, []string{"m.example.com."}) {
		t.Errorf("got %v, %v", names, err)
	}
	if took := time.Since(begun); took >= 10*time.Second {
		t.Errorf("took %s", took)
	}
}

// After NXDOMAIN from the second server, only the first lookup waits for a silent first server.
// That server is used again once it recovers.
func TestResolver_denialWaitsOnce(t *testing.T) {
	t.Parallel()
	var recovered atomic.Bool
	answer := respondWith(t, dns.RcodeSuccess, "m.example.com. 5 IN A 192.0.2.1")
	private := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
		if recovered.Load() && wait.For(t.Context(), 2*serverStagger) {
			answer(w, query)
		}
	})
	r := newSystemResolver(t, "", "options timeout:3\n", private.addr, startFake(t, respondWith(t, dns.RcodeNameError)).addr)

	for _, waits := range []bool{true, false} {
		begun := time.Now()
		_, err := r.LookupHost(t.Context(), "m.example.com.")
		if took := time.Since(begun); !errors.Is(err, ErrNotFound) || waits != (took >= 3*time.Second) {
			t.Fatalf("should wait: %t; got %v after %s", waits, err, took)
		}
		if !waits && !strings.Contains(err.Error(), private.addr+" is not responding") {
			t.Errorf("the silent server is not named: %v", err)
		}
	}

	recovered.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for wait.For(ctx, 50*time.Millisecond) {
		if _, err := r.LookupHost(ctx, "m.example.com."); err == nil {
			return
		}
	}
	t.Error("the first server responds again, but is ignored")
}

func TestResolver_slowServerOverridesLaterOnes(t *testing.T) {
	t.Parallel()
	private := respondWith(t, dns.RcodeSuccess, "m.example.com. 5 IN A 192.0.2.1")
	public := respondWith(t, dns.RcodeSuccess, "m.example.com. 5 IN A 192.0.2.9", "m.example.com. 5 IN AAAA 2001:db8::9")
	denial := respondWith(t, dns.RcodeNameError)
	privateAddrs := []netip.Addr{netip.MustParseAddr("192.0.2.1")}

	for name, c := range map[string]struct {
		first, second dns.HandlerFunc
		want          []netip.Addr
		wantErr       error
	}{
		"the second denies the name":   {private, denial, privateAddrs, nil},
		"the second has other records": {private, public, privateAddrs, nil},
		"the first denies the name":    {denial, public, nil, ErrNotFound},
		"the first fails":              {respondWith(t, dns.RcodeServerFailure), private, privateAddrs, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			slow := startFake(t, func(w dns.ResponseWriter, query *dns.Msg) {
				if wait.For(t.Context(), 3*serverStagger) {
					c.first(w, query)
				}
			})
			r := newSystemResolver(t, "", "options timeout:10\n", slow.addr, startFake(t, c.second).addr)

			// At the second lookup, the server is known to be alive, so it gets more than half of the time.
			for _, needed := range []time.Duration{time.Minute, 4 * serverStagger} {
				ctx := dnswait.WithDeadline(t.Context(), time.Now().Add(needed))
				got, err := r.LookupHost(ctx, "m.example.com.")
				if !slices.Equal(got, c.want) || !errors.Is(err, c.wantErr) {
					t.Errorf("needed within %v: got %v, %v", needed, got, err)
				}
			}
		})
	}
}

func TestResolver_searchFitsTheRequest(t *testing.T) {
	t.Parallel()
	good := serve(t, Record{Host: "m.example.com", Addr: netip.MustParseAddr("192.0.2.1")})
	r := newSystemResolver(t, "", "search a.example.com b.example.com example.com\noptions timeout:10\n", startFake(t, silent).addr, good.Addr())
	begun := time.Now()

	_, err := r.LookupHost(dnswait.WithDeadline(t.Context(), begun.Add(4*time.Second)), "m")
	if took := time.Since(begun); err != nil || took >= 10*time.Second {
		t.Errorf("got %v after %s", err, took)
	}
}

func TestWithHeadStart(t *testing.T) {
	after := func(delay time.Duration, found ...string) lookupFunc[string] {
		return func(ctx context.Context, _ string) ([]string, error) {
			if !wait.For(ctx, delay) || len(found) == 0 {
				return nil, ErrNotFound
			}
			return found, nil
		}
	}

	for name, c := range map[string]struct {
		system, own lookupFunc[string]
		took        time.Duration
	}{
		"they differ":           {after(time.Millisecond, "right"), after(0, "wrong"), time.Millisecond},
		"only the system knows": {after(time.Second, "right"), after(0), time.Second},
		"DNS is silent":         {after(time.Second, "right"), after(time.Hour), time.Second},
		"the system is stuck":   {after(time.Hour), after(0, "right"), serverStagger},
		"the system fails":      {after(0), after(0, "right"), 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			got, err := withHeadStart(t.Context(), "m", c.system, c.own)
			if took := time.Since(begun); !slices.Equal(got, []string{"right"}) || took != c.took {
				t.Errorf("%s: got %v, %v after %s", name, got, err, took)
			}
		})
	}
}

func TestResolver_unreadableHostsFileHasNoNames(t *testing.T) {
	t.Parallel()
	good := startFake(t, respondWith(t, dns.RcodeSuccess, "m.example.com. 5 IN A 192.0.2.1"))
	r := newSystemResolver(t, "", "", good.addr)
	r.hosts.path = t.TempDir() // even root cannot read a directory

	if got, err := r.LookupHost(t.Context(), "m.example.com."); !slices.Equal(got, addrs("192.0.2.1")) {
		t.Errorf("got %v, %v", got, err)
	}
}
