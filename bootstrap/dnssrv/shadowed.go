package dnssrv

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/conclave-kv/conclave/bootstrap"
)

// A name is shadowed if the hosts file maps it to loopback, as cloud images do with the host's own name. Local
// resolvers answer from that file too: dnsmasq, and systemd-resolved even at its proxy address 127.0.0.54. The
// line does not prove that the name is this host's, because clones inherit it. Only the zone can tell.

// bypassTimeout bounds each attempt to get past a local resolver. A firewall may drop such queries.
const bypassTimeout = time.Second

// upstreamFiles list the servers to which local resolvers forward, in the format of resolv.conf.
var upstreamFiles = []string{
	"/run/systemd/resolve/resolv.conf",
	"/run/NetworkManager/no-stub-resolv.conf",
	"/run/dnsmasq/resolv.conf",
}

// isShadowed reports whether addrs, the result of a lookup of host, are loopback addresses from the hosts file.
func (r *Resolver) isShadowed(host string, addrs []netip.Addr) bool {
	hosts, err := r.hosts.get()
	if err != nil || normalizeName(host) == "localhost" {
		return false
	}
	return allLoopback(addrs) && bootstrap.Addrs(addrs).Overlap(hosts[normalizeName(host)])
}

// lookupUpstream resolves a shadowed name at the servers behind the local resolver, or else at those of its zone.
// It returns nil if there is no local resolver, or no answer.
func (r *Resolver) lookupUpstream(ctx context.Context, host string) []netip.Addr {
	conf, err := r.conf.get()
	if err != nil || r.server != "" || !slices.ContainsFunc(conf.servers, isLocalResolver) {
		return nil
	}

	if addrs := r.lookupAt(ctx, upstreamServers(upstreamFiles), host); len(addrs) > 0 {
		return addrs
	}
	return r.lookupAt(ctx, r.zoneServers(ctx, host), host)
}

func isLocalResolver(server string) bool {
	addr, err := netip.ParseAddrPort(server)
	return err == nil && addr.Addr().IsLoopback() && addr.Port() == 53
}

// upstreamServers returns the servers on other hosts in the first of the files that has any.
func upstreamServers(files []string) []string {
	for _, path := range files {
		file := watchedFile[*resolvConf]{path: path, parse: parseConf}
		conf, err := file.get()
		if err != nil {
			continue
		}
		if servers := slices.DeleteFunc(conf.servers, isLocalResolver); len(servers) > 0 {
			return servers
		}
	}
	return nil
}

// zoneServers returns some authoritative servers of the closest zone above host, other than a top-level domain.
func (r *Resolver) zoneServers(ctx context.Context, host string) (servers []string) {
	ctx, cancel := context.WithTimeout(ctx, bypassTimeout)
	defer cancel()

	p, err := r.policy(ctx)
	if err != nil {
		return nil
	}

	var records []dns.RR
	for zone := normalizeName(host); len(records) == 0 && strings.Count(zone, ".") > 1; {
		_, zone, _ = strings.Cut(zone, ".")
		records, err = p.records(ctx, zone, dns.TypeNS)
		if isInconclusive(err) {
			return nil
		}
	}

	for _, record := range records[:min(len(records), maxServers)] {
		ns, ok := record.(*dns.NS)
		if !ok {
			continue
		}
		if addrs, err := r.LookupHost(ctx, ns.Ns); err == nil {
			servers = append(servers, netip.AddrPortFrom(addrs[0], 53).String())
		}
	}
	return servers
}

// lookupAt asks all servers at once, and returns the first addresses of host that are not loopback, or nil.
func (r *Resolver) lookupAt(ctx context.Context, servers []string, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, bypassTimeout)
	defer cancel()

	answers := make(chan []netip.Addr, len(servers))
	for _, server := range servers {
		go func() {
			var addrs []netip.Addr
			if direct, err := NewResolver(ResolverOptions{Server: server, ConfFile: r.conf.path}); err == nil {
				addrs, _ = direct.lookupDNS(ctx, host, true) // another server may know
			}
			answers <- addrs
		}()
	}

	for range servers {
		// allLoopback is also true for no addresses, so this skips failed lookups.
		if addrs := <-answers; !allLoopback(addrs) {
			return addrs
		}
	}
	return nil
}

// lookupAdditional returns the addresses of host in the additional section of the response for an SRV name, or nil.
func (r *Resolver) lookupAdditional(ctx context.Context, service, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, bypassTimeout)
	defer cancel()

	p, err := r.policy(ctx)
	if err != nil {
		return nil
	}

	// The bits DO and CD make local resolvers forward the query. Their caches drop the section.
	query := new(dns.Msg).SetQuestion(dns.Fqdn(service), dns.TypeSRV)
	query.SetEdns0(udpSize, true)
	query.CheckingDisabled = true

	for _, server := range p.servers {
		reply, err := roundTrip(ctx, "udp", server, query)
		if err != nil {
			continue
		}
		isOther := func(rr dns.RR) bool { return normalizeName(rr.Header().Name) != host }
		return sortedUnique(addrsOf(slices.DeleteFunc(reply.Extra, isOther)))
	}
	return nil
}

// hostsLine says where the hosts file lists a name.
func (r *Resolver) hostsLine(host string) string {
	content, _ := os.ReadFile(r.hosts.path) // after an error, only the path is reported
	for i, line := range strings.Split(string(content), "\n") {
		if names, _ := parseHosts(strings.NewReader(line)); len(names[host]) > 0 {
			return fmt.Sprintf("line %d of %s", i+1, r.hosts.path)
		}
	}
	return r.hosts.path
}

// explainShadowed returns a clause for each entry whose published address is unknown because it is shadowed.
func (s *Source) explainShadowed(entries []entry) string {
	var text strings.Builder
	for _, e := range entries {
		if s.Resolver.isShadowed(e.host, e.addrs) {
			fmt.Fprintf(&text, "; %s maps %s to %s, which hides its address in DNS: remove the name from that line",
				s.Resolver.hostsLine(e.host), e.host, e.addrs)
		}
	}
	return text.String()
}
