package dnssrv

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// addrGrace is how much longer one of the two address queries (A, AAAA) may
// take than the other once that has found something.
const addrGrace = time.Second

// SRV is one SRV record.
type SRV struct {
	Target   string // as a host for a URL: lower case, no trailing dot; "" for "."
	Port     uint16
	Priority uint16
	Weight   uint16
}

// LookupSRV returns the records of _service._tcp.domain, lowest priority first, then heaviest,
// then by target and port: an order that does not depend on the server. The name is looked up
// as it is: Source and ClientEndpoints apply the search list, once for all services that they
// need. Errors unwrap to ErrNotFound or ErrUnavailable.
func (r *Resolver) LookupSRV(ctx context.Context, service, domain string) ([]SRV, error) {
	p, err := r.policy(ctx)
	if err != nil {
		return nil, err
	}
	found, err := p.records(ctx, serviceName(service, domain), dns.TypeSRV)
	if err != nil {
		return nil, err
	}

	records := make([]SRV, 0, len(found))
	for _, rr := range found {
		if srv, ok := rr.(*dns.SRV); ok {
			records = append(records, SRV{Target: normalizeName(srv.Target), Port: srv.Port, Priority: srv.Priority, Weight: srv.Weight})
		}
	}

	slices.SortFunc(records, func(a, b SRV) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(b.Weight, a.Weight),
			cmp.Compare(a.Target, b.Target), cmp.Compare(a.Port, b.Port))
	})
	return records, nil
}

// LookupHost returns the addresses of a host: at least one, IPv4 first, each once. An address
// literal is its own address. Other names come from the first of these that knows them: the
// hosts file, the loopback addresses for localhost, and DNS. It uses the search list of
// resolv.conf where libc would. Errors unwrap to ErrNotFound or ErrUnavailable.
func (r *Resolver) LookupHost(ctx context.Context, host string) ([]netip.Addr, error) {
	return r.lookupHost(ctx, host, false)
}

// lookupHost is LookupHost. See policy.strict.
func (r *Resolver) lookupHost(ctx context.Context, host string, strict bool) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}, nil
	}
	hosts, _ := r.hosts.get() // as in libc, a file that cannot be read has no names
	if addrs := hosts[normalizeName(host)]; len(addrs) > 0 {
		return sortedUnique(addrs), nil
	}
	if name := normalizeName(host); name == "localhost" || strings.HasSuffix(name, ".localhost") { // RFC 6761
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}, nil
	}
	return r.lookupDNS(ctx, host, strict)
}

// lookupDNS resolves a host by DNS alone, trying the search list's names in
// libc's order.
func (r *Resolver) lookupDNS(ctx context.Context, host string, strict bool) ([]netip.Addr, error) {
	p, err := r.policy(ctx)
	if err != nil {
		return nil, err
	}
	p.strict = strict

	if strict {
		return p.searchHost(ctx, host)
	}
	return r.searches.lookup(ctx, p, host)
}

// searchHost makes one pass through the search list, and stops at the first name that has addresses.
func (p policy) searchHost(ctx context.Context, host string) ([]netip.Addr, error) {
	var reportErr error
	inconclusive := false
	for _, name := range p.names(host) {
		exactName := name == dns.Fqdn(host)
		// A single label is short for a name in a search domain. As a top-level domain it does not replace that
		// name, and many private resolvers fail when asked for it.
		topLevel := exactName && !strings.Contains(host, ".")
		// In strict mode, a server failure must not let a later search domain supply a different host.
		if p.strict && inconclusive && (!exactName || topLevel) {
			continue
		}

		addrs, err := p.addresses(ctx, name)
		if err == nil {
			return addrs, nil
		}

		inconclusive = inconclusive || (isInconclusive(err) && !topLevel)
		// After a server failure the name may still exist, so report that first. Otherwise report the error
		// for the name as it was given.
		preferred := errors.Is(err, ErrUnavailable) || exactName
		if reportErr == nil || (preferred && !errors.Is(reportErr, ErrUnavailable)) {
			reportErr = err
		}
		if ctx.Err() != nil {
			break
		}
	}

	if reportErr == nil {
		reportErr = &LookupError{Name: host, Reason: "not a host name", Err: ErrNotFound}
	}
	return nil, reportErr
}

// names lists the absolute names to try for host.
func (p policy) names(host string) []string {
	return slices.DeleteFunc(p.conf.names(host), func(name string) bool {
		_, ok := dns.IsDomainName(name)
		return !ok
	})
}

// addresses asks for A and AAAA at once. If one query fails or is slow, the
// addresses from the other one are still returned. In strict mode, an inconclusive A query fails the lookup.
func (p policy) addresses(ctx context.Context, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		records  []dns.RR
		err      error
		required bool
	}
	results := make(chan result, 2)
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		go func() {
			records, err := p.records(ctx, name, qtype)
			sufficient := !p.strict || qtype == dns.TypeA
			if err == nil && sufficient {
				time.AfterFunc(addrGrace, cancel) // harmless once the lookup is over
			}
			results <- result{records, err, p.strict && qtype == dns.TypeA}
		}()
	}

	var found []netip.Addr
	var queryErr, requiredErr error
	for range 2 {
		res := <-results
		if res.required && isInconclusive(res.err) {
			requiredErr = res.err
		}
		found = append(found, addrsOf(res.records)...)
		if res.err != nil && (queryErr == nil || errors.Is(res.err, ErrUnavailable)) {
			queryErr = res.err
		}
	}

	if len(found) == 0 || requiredErr != nil {
		return nil, cmp.Or(requiredErr, queryErr)
	}
	return sortedUnique(found), nil
}

func addrsOf(records []dns.RR) []netip.Addr {
	var addrs []netip.Addr
	for _, rr := range records {
		var addr netip.Addr
		var ok bool
		switch rr := rr.(type) {
		case *dns.A:
			addr, ok = netip.AddrFromSlice(rr.A)
		case *dns.AAAA:
			addr, ok = netip.AddrFromSlice(rr.AAAA)
		}
		if ok {
			addrs = append(addrs, addr.Unmap())
		}
	}
	return addrs
}

// sortedUnique sorts addresses and drops repetitions; IPv4 comes before IPv6.
func sortedUnique(addrs []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare))
}
