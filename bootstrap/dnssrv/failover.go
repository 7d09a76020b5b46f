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
	// aliveTTL is how long after a response a server is expected to respond again.
	aliveTTL = time.Minute
	// troubledWait is how long a response waits for an earlier server that has both responded and timed out recently.
	troubledWait = time.Second
)

// serverHealth remembers which servers have timed out, and not responded since. Such a server keeps its place in the
// order, because it may hang only for one name or type. The others just wait less for it.
type serverHealth struct {
	mu        sync.Mutex
	silent    map[string]bool
	responded map[string]time.Time // the time of each server's last response
}

// markTimedOut records the timeout of a query, unless the server has responded to another one since that was sent.
// If no server has responded since, the timeout is not a reason to prefer another: the name may hang on all of them.
func (s *serverHealth) markTimedOut(server string, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.silent == nil {
		s.silent = map[string]bool{}
	}
	if !s.responded[server].Before(sent) {
		return
	}

	for _, responded := range s.responded {
		if !responded.Before(sent) {
			s.silent[server] = true
		}
	}
}

func (s *serverHealth) markResponded(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.silent, server)
	if s.responded == nil {
		s.responded = map[string]time.Time{}
	}
	s.responded[server] = time.Now()
}

// waitFor returns how long the response of a later server waits for this one. budget is what the caller can spare.
func (s *serverHealth) waitFor(server string, budget, timeout time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	alive := time.Since(s.responded[server]) < aliveTTL
	switch {
	case s.silent[server] && alive:
		return min(budget, troubledWait)
	case s.silent[server]:
		return min(budget, serverStagger)
	case alive:
		return timeout // it is only slow
	}
	return budget
}

// timeoutNote names the first silent server, for the message about a name that another one does not know.
func (s *serverHealth) timeoutNote(servers []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, server := range servers {
		if s.silent[server] {
			return ", while DNS server " + server + " is not responding"
		}
	}
	return ""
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

	sent := time.Now()
	reply, err := p.exchange(ctx, server, name, qtype, p)
	if err != nil {
		fault := shortError(err)
		if fault == timedOut {
			p.health.markTimedOut(server, sent)
		}
		return queryResult{server: server, failure: fault}
	}
	p.health.markResponded(server)

	if ok, fault := usable(reply); !ok {
		lame := reply.Rcode == dns.RcodeSuccess
		return queryResult{server: server, failure: fault, declined: lame || reply.Rcode == dns.RcodeRefused}
	}
	return queryResult{server: server, reply: reply}
}

// waitBudget returns how long a caller can wait for servers that are not known to be alive: at most half of its
// remaining time.
func (p policy) waitBudget(ctx context.Context) time.Duration {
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
	results := make(chan queryResult, len(p.servers))
	remaining := p.servers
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
	began := time.Now()
	budget := p.waitBudget(ctx)
	remainingWait := func() (longest time.Duration) {
		for i, server := range p.servers {
			if slices.Contains(pending, server) {
				asked := began.Add(time.Duration(i) * serverStagger) // at the latest
				longest = max(longest, time.Until(asked.Add(p.health.waitFor(server, budget, p.timeout))))
			}
		}
		return longest
	}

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
				fallbackTimeout = time.After(remainingWait())
			}

		case <-fallbackTimeout:
			if more := remainingWait(); more > 0 { // a server has responded to another query meanwhile
				fallbackTimeout = time.After(more)
				continue
			}
			for _, server := range pending {
				p.health.markTimedOut(server, began)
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
