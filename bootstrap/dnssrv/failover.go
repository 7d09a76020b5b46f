package dnssrv

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/base/dnswait"
)

const (
	// serverStagger is how long a server may take before the next one is asked too.
	serverStagger = 200 * time.Millisecond
	// probeInterval is the least time between two checks of whether a silent server responds again.
	probeInterval = time.Second
	// aliveTTL is how long after a response a server is expected to respond again.
	aliveTTL = time.Minute
)

// serverHealth remembers which servers have timed out, and not responded since.
type serverHealth struct {
	mu        sync.Mutex
	probed    map[string]time.Time // the silent servers, with the time of their last probe
	responded map[string]time.Time // the time of each server's last response
}

func (s *serverHealth) markTimedOut(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.probed == nil {
		s.probed = map[string]time.Time{}
	}
	if _, known := s.probed[server]; !known {
		s.probed[server] = time.Time{}
	}
}

func (s *serverHealth) markResponded(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.probed, server)
	if s.responded == nil {
		s.responded = map[string]time.Time{}
	}
	s.responded[server] = time.Now()
}

// alive reports whether a server has recently responded, and not timed out since.
func (s *serverHealth) alive(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, silent := s.probed[server]
	return !silent && time.Since(s.responded[server]) < aliveTTL
}

// timeoutNote names the first silent server, for the message about a name that another one does not know.
func (s *serverHealth) timeoutNote(servers []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, server := range servers {
		if _, silent := s.probed[server]; silent {
			return ", while DNS server " + server + " is not responding"
		}
	}
	return ""
}

// order moves the silent servers to the end, and returns those of them that the caller should probe.
func (s *serverHealth) order(servers []string) (ordered, toProbe []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	var unresponsive []string
	for _, server := range servers {
		if _, silent := s.probed[server]; silent {
			unresponsive = append(unresponsive, server)
		} else {
			ordered = append(ordered, server)
		}
	}
	ordered = append(ordered, unresponsive...)

	for _, server := range unresponsive {
		if server != ordered[0] && time.Since(s.probed[server]) >= probeInterval {
			s.probed[server] = time.Now()
			toProbe = append(toProbe, server)
		}
	}
	return ordered, toProbe
}

// queryResult is the result of asking one server.
type queryResult struct {
	server   string
	reply    *dns.Msg // nil unless it is usable
	failure  string
	declined bool
}

// queryServer queries one server, and records whether it is silent.
func (p policy) queryServer(ctx context.Context, server, name string, qtype uint16) queryResult {
	if len(p.servers) > 1 {
		// Let the query outlive the caller: a silent server is detected only at the timeout, after another has responded.
		ctx = context.WithoutCancel(ctx)
	}

	reply, err := exchange(ctx, server, name, qtype, p)
	if err != nil {
		fault := shortError(err)
		if fault == timedOut {
			p.health.markTimedOut(server)
		}
		return queryResult{server: server, failure: fault}
	}
	p.health.markResponded(server)

	if ok, fault := usable(reply); !ok {
		referral := reply.Rcode == dns.RcodeSuccess
		return queryResult{server: server, failure: fault, declined: referral || reply.Rcode == dns.RcodeRefused}
	}
	return queryResult{server: server, reply: reply}
}

// fallbackWait returns how long a response waits for earlier servers that are not known to be alive: at most half of
// the caller's remaining time.
func (p policy) fallbackWait(ctx context.Context) time.Duration {
	deadline, ok := dnswait.Deadline(ctx)
	if !ok {
		return p.timeout
	}
	return min(p.timeout, time.Until(deadline)/2)
}

// round asks each server at most once, serverStagger apart, and adds their failures to failed. A response waits for
// the servers before it, because a public fallback denies private names, or has other records for them.
// The result has no reply if no server settled the question.
func (p policy) round(ctx context.Context, name string, qtype uint16, failed map[string]queryResult) queryResult {
	servers, toProbe := p.health.order(p.servers)
	for _, server := range toProbe {
		go p.queryServer(ctx, server, name, qtype)
	}

	results := make(chan queryResult, len(servers))
	remaining := servers
	var pending []string // in order
	var stagger <-chan time.Time
	askNext := func() {
		if len(remaining) == 0 {
			return
		}

		server := remaining[0]
		remaining = remaining[1:]
		pending = append(pending, server)
		stagger = time.After(serverStagger)
		go func() { results <- p.queryServer(ctx, server, name, qtype) }()
	}

	var best queryResult // from the earliest server that has responded
	var fallbackTimeout <-chan time.Time
	fallbackAt := time.Now().Add(p.fallbackWait(ctx))

	askNext()
	for len(pending) > 0 {
		select {
		case <-stagger:
			askNext()

		case result := <-results:
			i := slices.Index(pending, result.server)
			switch {
			case i < 0: // an earlier server has responded
			case result.reply == nil:
				failed[result.server] = result
				pending = slices.Delete(pending, i, i+1)
				askNext()
			default:
				best = result
				pending = pending[:i] // only the servers before this one can still override it
				remaining = nil
				fallbackTimeout = time.After(time.Until(fallbackAt))
			}

		case <-fallbackTimeout:
			if slices.ContainsFunc(pending, p.health.alive) {
				continue // it is only slow, so it gets its whole timeout
			}
			for _, server := range pending {
				p.health.markTimedOut(server)
			}
			return best

		case <-ctx.Done():
			for _, server := range pending {
				if _, known := failed[server]; !known {
					failed[server] = queryResult{failure: shortError(ctx.Err())}
				}
			}
			return queryResult{}
		}
	}
	return best
}
