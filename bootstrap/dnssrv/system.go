package dnssrv

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/internal/base/dnswait"
)

// defaultResolver is shared, so that a process finds out only once that a server is silent.
var defaultResolver, _ = NewResolver(ResolverOptions{}) // only a Server can be malformed

// System gives the operating system a head start, because it may know names from other sources, such as NSS or a VPN
// on macOS. If it is slow or fails, Resolver is asked too. Errors are those of Resolver, and name the servers.
type System struct {
	// Resolver is nil for this machine's configuration.
	Resolver *Resolver
}

func (s System) resolver() *Resolver { return cmp.Or(s.Resolver, defaultResolver) }

// DialContext is like net.Dialer.DialContext.
func (s System) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr) // the dialer reports a malformed address
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	return s.resolver().dial(ctx, network, addr, s.LookupNetIP)
}

// LookupNetIP returns the addresses of a host, the preferred one first.
func (s System) LookupNetIP(ctx context.Context, host string) ([]netip.Addr, error) {
	return withHeadStart(ctx, host, systemAddresses, s.resolver().LookupHost)
}

// LookupHost is like net.Resolver.LookupHost.
func (s System) LookupHost(ctx context.Context, host string) ([]string, error) {
	addrs, err := s.LookupNetIP(ctx, host)

	var texts []string
	for _, addr := range addrs {
		texts = append(texts, addr.String())
	}
	return texts, err
}

// LookupAddr is like net.Resolver.LookupAddr.
func (s System) LookupAddr(ctx context.Context, addr string) ([]string, error) {
	return withHeadStart(ctx, addr, net.DefaultResolver.LookupAddr, s.resolver().lookupPTR)
}

// systemAddresses keeps the system's order, except that the other address family comes second (RFC 8305).
func systemAddresses(ctx context.Context, host string) ([]netip.Addr, error) {
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i, addr := range addrs {
		addrs[i] = addr.Unmap()
	}

	if i := slices.IndexFunc(addrs, func(addr netip.Addr) bool { return addr.Is4() != addrs[0].Is4() }); i > 1 {
		addrs[1], addrs[i] = addrs[i], addrs[1]
	}
	return addrs, err
}

// lookupPTR returns the names that DNS has for an address.
func (r *Resolver) lookupPTR(ctx context.Context, addr string) ([]string, error) {
	reverse, err := dns.ReverseAddr(addr)
	if err != nil {
		return nil, err
	}

	p, err := r.policy(ctx)
	if err != nil {
		return nil, err
	}

	records, err := p.records(ctx, reverse, dns.TypePTR)
	var names []string
	for _, rr := range records {
		if ptr, ok := rr.(*dns.PTR); ok {
			names = append(names, ptr.Ptr)
		}
	}
	return names, err
}

type lookupFunc[T any] func(ctx context.Context, name string) ([]T, error)

// withHeadStart starts the system lookup, and the fallback if that fails or takes longer than serverStagger. It
// returns the first success, or the fallback's error if both fail.
func withHeadStart[T any](ctx context.Context, name string, system, fallback lookupFunc[T]) ([]T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var fromSystem []T
	done := make(chan struct{})
	go func() {
		defer close(done)

		fromSystem, _ = system(ctx, name) // the fallback's error is more informative
		if len(fromSystem) > 0 {
			cancel()
		}
	}()

	select {
	case <-done:
		if len(fromSystem) > 0 {
			return fromSystem, nil
		}
	case <-time.After(serverStagger):
	}

	found, err := fallback(ctx, name)
	if err == nil {
		return found, nil
	}
	dnswait.Report(ctx, err)

	<-done
	if len(fromSystem) > 0 {
		return fromSystem, nil
	}
	return nil, err
}
