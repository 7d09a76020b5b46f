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

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// peerDialTimeout is the deadline of one dial to a peer.
	peerDialTimeout = 5 * time.Second
	// dropped is the delay of a response that never arrives.
	dropped = time.Hour

	rightAddr, otherAddr = "192.0.2.1", "192.0.2.9"
)

// simulatedDNS returns a server's address for a name, or "" for NXDOMAIN, and the delay of the response.
type simulatedDNS func(server, name string, qtype uint16) (addr string, delay time.Duration)

// simulatedResolver returns a resolver for fake time, with the search list a.test, b.test, c.test and default options.
func simulatedResolver(t *testing.T, respond simulatedDNS, servers ...string) *Resolver {
	t.Helper()
	r := newSystemResolver(t, "", "search a.test b.test c.test\n", servers...)
	*r.exchange = func(ctx context.Context, server, name string, qtype uint16, p policy) (*dns.Msg, error) {
		ctx, cancel := context.WithTimeout(ctx, p.timeout)
		defer cancel()

		addr, delay := respond(server, name, qtype)
		if !wait.For(ctx, delay+time.Millisecond) {
			return nil, ctx.Err()
		}

		reply := new(dns.Msg)
		reply.RecursionAvailable = true
		if addr == "" {
			reply.Rcode = dns.RcodeNameError
		} else if qtype == dns.TypeA {
			reply.Answer = parseRecords(t, name+" 5 IN A "+addr)
		}
		return reply, nil
	}

	t.Cleanup(func() {
		time.Sleep(2 * time.Minute)
		r.searches.mu.Lock()
		defer r.searches.mu.Unlock()
		if len(r.searches.running) > 0 {
			t.Errorf("background searches are still running: %v", r.searches.running)
		}
	})
	return r
}

// lookupWithin looks up db, and checks that the lookup keeps its deadline.
func lookupWithin(t *testing.T, r *Resolver, timeout time.Duration) ([]netip.Addr, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	began := time.Now()
	got, err := r.LookupHost(ctx, "db")
	if took := time.Since(began); took > timeout {
		t.Errorf("took %s of %s", took, timeout)
	}
	if err == nil {
		err = ctx.Err() // no time is left to connect
	}
	return got, err
}

// retryLookup retries like a peer's dial loop, and checks that the first result is rightAddr.
func retryLookup(t *testing.T, r *Resolver, limit time.Duration) {
	t.Helper()
	for began := time.Now(); time.Since(began) < limit; time.Sleep(time.Second) {
		if got, err := lookupWithin(t, r, peerDialTimeout); err == nil {
			if !slices.Equal(got, addrs(rightAddr)) {
				t.Fatalf("got %v", got)
			}
			return
		}
	}
	t.Fatalf("no lookup succeeded within %s", limit)
}

// onlyInLastDomain knows db.c.test, and drops the queries that match.
func onlyInLastDomain(drop func(server, name string, qtype uint16) bool) simulatedDNS {
	return func(server, name string, qtype uint16) (string, time.Duration) {
		switch {
		case drop(server, name, qtype):
			return "", dropped
		case name == "db.c.test.":
			return rightAddr, 0
		}
		return "", 0
	}
}

func firstDomain(_, name string, _ uint16) bool { return name == "db.a.test." }

func TestResolver_retriesGetPastSlowSearchDomains(t *testing.T) {
	for name, c := range map[string]struct {
		drop    func(server, name string, qtype uint16) bool
		servers []string
	}{
		"one domain hangs":  {firstDomain, []string{"first"}},
		"two domains hang":  {func(_, name string, _ uint16) bool { return name != "db.c.test." }, []string{"first"}},
		"AAAA is dropped":   {func(_, _ string, qtype uint16) bool { return qtype == dns.TypeAAAA }, []string{"first"}},
		"both servers hang": {firstDomain, []string{"first", "second"}},
		"one server is down": {
			func(server, name string, _ uint16) bool { return server == "first" || name == "db.a.test." },
			[]string{"first", "second"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := simulatedResolver(t, onlyInLastDomain(c.drop), c.servers...)
				retryLookup(t, r, 20*time.Second)

				for range 20 { // for longer than slowSearchTTL
					if got, err := lookupWithin(t, r, 2*time.Second); err != nil || !slices.Equal(got, addrs(rightAddr)) {
						t.Fatalf("got %v, %v", got, err)
					}
					time.Sleep(30 * time.Second)
				}
			})
		})
	}
}

func TestResolver_slowSearchKeepsTheOrderOfServers(t *testing.T) {
	for name, drop := range map[string]func(server, name string, qtype uint16) bool{
		"one domain hangs": firstDomain,
		"two domains hang": func(_, name string, _ uint16) bool { return name != "db.c.test." },
		"AAAA is dropped":  func(_, _ string, qtype uint16) bool { return qtype == dns.TypeAAAA },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := simulatedResolver(t, func(server, name string, qtype uint16) (string, time.Duration) {
					addr, delay := onlyInLastDomain(drop)(server, name, qtype)
					if server == "private" {
						return addr, delay + 3*serverStagger
					}
					return strings.Replace(addr, rightAddr, otherAddr, 1), delay
				}, "private", "public")

				if got, err := lookupWithin(t, r, time.Minute); !slices.Equal(got, addrs(rightAddr)) {
					t.Errorf("got %v, %v", got, err)
				}
				for range 30 {
					retryLookup(t, r, 20*time.Second)
				}
			})
		})
	}
}

// A name that appears in an earlier domain wins: at once if the response is quick, and otherwise after one search.
func TestResolver_slowSearchDomainRecovers(t *testing.T) {
	for _, delay := range []time.Duration{3 * serverStagger, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var recovered atomic.Bool
			r := simulatedResolver(t, func(server, name string, qtype uint16) (string, time.Duration) {
				if recovered.Load() && name == "db.a.test." {
					return otherAddr, delay
				}
				return onlyInLastDomain(firstDomain)(server, name, qtype)
			}, "first")
			retryLookup(t, r, time.Minute)

			recovered.Store(true)
			if delay > troubledWait {
				time.Sleep(15 * time.Second)
			}
			if got, err := lookupWithin(t, r, peerDialTimeout); !slices.Equal(got, addrs(otherAddr)) {
				t.Errorf("with a delay of %s: got %v, %v", delay, got, err)
			}
		})
	}
}

// An outage of all domains is not a reason to pass over the first one afterwards.
func TestResolver_outageKeepsTheOrderOfDomains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recovered atomic.Bool
		r := simulatedResolver(t, func(_, name string, _ uint16) (string, time.Duration) {
			switch {
			case !recovered.Load():
				return "", dropped
			case name == "db.a.test.":
				return rightAddr, 3 * time.Second
			}
			return otherAddr, 0
		}, "first")

		if _, err := lookupWithin(t, r, peerDialTimeout); !errors.Is(err, ErrUnavailable) {
			t.Fatalf("error %v", err)
		}
		time.Sleep(7 * time.Second) // the background search has sent its last query for the first domain
		recovered.Store(true)
		time.Sleep(15 * time.Second)
		retryLookup(t, r, time.Second)
	})
}

func TestLookupPublished_stopsAtSlowSearchDomain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := simulatedResolver(t, onlyInLastDomain(firstDomain), "first")
		retryLookup(t, r, time.Minute)

		if got, err := r.LookupPublished(t.Context(), "db"); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}
