package dnssrv

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// slowSearchThreshold is the duration from which a pass through the search list counts as slow.
	slowSearchThreshold = 500 * time.Millisecond
	// slowSearchTTL is how long the outcome of a background search is used.
	slowSearchTTL = 5 * time.Minute
	// maxBackgroundSearches bounds the hosts that are searched for in the background at a time.
	maxBackgroundSearches = 64
)

// slowSearches lets a caller resolve a short name although one pass through the search list takes longer than its
// deadline. Otherwise each retry would time out at the same search domain.
//
// A slow search is repeated in the background, where each name gets the full timeouts of resolv.conf, as in libc.
// Later lookups wait only briefly for the names that have failed there. No addresses are cached.
type slowSearches struct {
	mu       sync.Mutex
	outcomes map[string]searchOutcome // by host
	running  map[string]bool          // the hosts with a background search
}

// searchOutcome is the name at which a background search has found a host.
type searchOutcome struct {
	name    string
	expires time.Time
}

func newSlowSearches() *slowSearches {
	return &slowSearches{outcomes: map[string]searchOutcome{}, running: map[string]bool{}}
}

// lookup returns the addresses of the first name of the search list that has any.
func (s *slowSearches) lookup(ctx context.Context, p policy, host string) ([]netip.Addr, error) {
	names := p.names(host)
	if i := slices.Index(names, s.knownName(host)); i > 0 {
		s.searchInBackground(p, host) // keeps the outcome current
		if addrs := p.quickAddresses(ctx, names[:i]); len(addrs) > 0 {
			return addrs, nil
		}
		return p.addresses(ctx, names[i])
	}

	began := time.Now()
	addrs, err := p.searchHost(ctx, host)
	if len(names) > 1 && time.Since(began) >= slowSearchThreshold {
		s.searchInBackground(p, host)
	}
	return addrs, err
}

// knownName returns the name at which a background search has recently found host, or "".
func (s *slowSearches) knownName(host string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	if outcome := s.outcomes[host]; time.Now().Before(outcome.expires) {
		return outcome.name
	}
	return ""
}

// searchInBackground starts a search without a deadline, unless one is running for this host. It asks for all names
// at once, so that an outage that ends during the search does not favor the later ones.
func (s *slowSearches) searchInBackground(p policy, host string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.running[host] || len(s.running) >= maxBackgroundSearches {
		return
	}
	s.running[host] = true

	go func() { s.finish(host, p.firstFound(context.Background(), p.names(host))) }()
}

// finish replaces the outcome for host, and removes the expired ones.
func (s *slowSearches) finish(host string, found foundName) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.running, host)
	delete(s.outcomes, host)

	now := time.Now()
	maps.DeleteFunc(s.outcomes, func(_ string, outcome searchOutcome) bool { return now.After(outcome.expires) })
	if found.delay >= slowSearchThreshold {
		s.outcomes[host] = searchOutcome{name: found.name, expires: now.Add(slowSearchTTL)}
	}
}

// quickAddresses returns the addresses of the first name that has any after a brief wait, or nil.
func (p policy) quickAddresses(ctx context.Context, names []string) []netip.Addr {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// A timer cancels the queries, because a deadline would also shorten the wait for the preferred server.
	timer := time.AfterFunc(min(troubledWait, p.waitBudget(ctx)/2), cancel)
	defer timer.Stop()

	return p.firstFound(ctx, names).addrs
}

// foundName is a name that has addresses.
type foundName struct {
	name  string
	addrs []netip.Addr
	delay time.Duration // until all names before it had failed
}

// firstFound asks for all names at once. It returns the first in their order that has addresses, or the zero value.
func (p policy) firstFound(ctx context.Context, names []string) foundName {
	var queries sync.WaitGroup
	defer queries.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	began := time.Now()
	results := make([]chan []netip.Addr, len(names))
	for i, name := range names {
		results[i] = make(chan []netip.Addr, 1)
		queries.Go(func() {
			addrs, _ := p.addresses(ctx, name) // after any failure, the next name counts
			results[i] <- addrs
		})
	}

	for i, name := range names {
		delay := time.Since(began)
		if addrs := <-results[i]; len(addrs) > 0 {
			return foundName{name: name, addrs: addrs, delay: delay}
		}
	}
	return foundName{}
}
