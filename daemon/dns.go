package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// zoneDebounce is the delay between two versions of the zone: connections open and close in
	// bursts.
	zoneDebounce = 200 * time.Millisecond
	// resolveInterval is the time between two lookups of the names in the zone. resolveTimeout
	// bounds each round for all of them.
	resolveInterval, resolveTimeout = 30 * time.Second, 2 * time.Second
)

// dnsHosts returns the names in the cluster's zone that may lead to this member.
func (a *attempt) dnsHosts() []string {
	if a.host.Config.DNSDomain == "" {
		return nil
	}
	return dnssrv.HostNames(a.host.Config.DNSDomain, dnssrv.Member{ID: a.host.ID.MemberID, Name: a.host.ID.Name})
}

// bindDNS opens the DNS port. Until the members are known, every query fails, so that the
// client asks another server or tries again.
func (a *attempt) bindDNS() error {
	if a.host.Config.ListenDNS == "" {
		return nil
	}
	server, err := dnssrv.NewServer(a.host.Config.DNSDomain, []dnssrv.Record{{Host: a.host.Config.DNSDomain, Unknown: true}}, a.log)
	if err != nil {
		return fmt.Errorf("--dns-domain: %w", err)
	}
	if err := server.Listen(a.host.Config.ListenDNS); err != nil {
		return a.tolerateBindError(err)
	}
	a.dns = server
	a.onClose("DNS port", a.logOnError("DNS port", server.Close))
	a.log.Info().Str("address", server.Addr()).Str("domain", a.host.Config.DNSDomain).Msg("serving DNS")
	return nil
}

// maintainZone updates the DNS server when members change, or become reachable or unreachable.
func (a *attempt) maintainZone() {
	if a.dns == nil {
		return
	}

	z := memberZone{attempt: a, lastAddrs: make(map[string][]netip.Addr)}
	z.resolveMembers()
	refresh := time.Tick(resolveInterval)
	ready := a.ready
	var published []dnssrv.Record

	for warned := ""; ; {
		changed := a.member.Changed()
		leader := a.member.LeaderChanged()
		links := a.mesh.Changed()

		records, missing := z.records()
		if missing != "" && missing != warned {
			a.log.Warn().Str("reason", missing).Msg("DNS zone has no peer records")
		}
		warned = missing
		if !slices.Equal(records, published) {
			if err := a.dns.SetRecords(records); err != nil {
				a.log.Warn().Err(err).Msg("failed to update DNS records; keeping the previous ones")
			}
			published = records
		}

		select {
		case <-changed:
		case <-leader:
		case <-links:
		case <-refresh:
		case <-ready:
			ready = nil
		case <-a.ctx.Done():
			return
		}
		if !wait.For(a.ctx, zoneDebounce) {
			return
		}
	}
}

type memberZone struct {
	*attempt
	links     []mesh.PeerStatus
	deadline  time.Time               // end of this round of lookups
	lastAddrs map[string][]netip.Addr // last known addresses of the names in the zone
}

// resolveMembers caches the addresses of the initial members. The DNS server that was used for the first
// start, such as conclave dns serve, may be stopped soon.
func (z *memberZone) resolveMembers() {
	var members []dnssrv.Member
	for _, m := range z.host.ID.Members {
		members = append(members, dnssrv.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
	}
	z.deadline = time.Now().Add(resolveTimeout)
	dnssrv.Layout(z.host.Config.DNSDomain, members, z.find)
}

// records returns the records of all members that this one knows. Until this member has caught
// up with the leader, its table may be old. Then it returns only addresses, which the members
// may need to find each other.
func (z *memberZone) records() (records []dnssrv.Record, missing string) {
	table := z.member.View().Members.All()
	if len(table) == 0 {
		return []dnssrv.Record{{Host: z.host.Config.DNSDomain, Unknown: true}}, ""
	}

	z.links = z.mesh.Peers()
	z.deadline = time.Now().Add(resolveTimeout)
	var members []dnssrv.Member
	for _, m := range table {
		entry := dnssrv.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs}
		if z.serves(m) {
			entry.ClientURLs = m.ClientURLs
		}
		members = append(members, entry)
	}

	records, missing = dnssrv.Layout(z.host.Config.DNSDomain, members, z.find)
	if name := z.host.Config.DiscoverySRVName; name != "" { // clients without the name are served too
		records = append(records, slices.DeleteFunc(dnssrv.Named(records, name), func(r dnssrv.Record) bool { return r.Service == "" })...)
	}
	if !z.isReady() {
		records = slices.DeleteFunc(records, func(r dnssrv.Record) bool { return r.Service != "" })
		records = append(records, dnssrv.Record{Host: "_tcp." + z.host.Config.DNSDomain, Unknown: true})
	}

	listenAddr, _ := dnssrv.ParseListen(z.host.Config.ListenDNS) // Validate has checked it
	return append(records, NameServer(listenAddr, z.host.Config.DNSDomain)...), missing
}

// serves reports whether the zone may send clients to a member. Without a leader, this member
// may be the one that is cut off, and cannot tell which others are live.
func (z *memberZone) serves(m fsm.Member) bool {
	if m.Learner || m.ID == z.host.ID.MemberID || z.member.Leader() == 0 {
		return !m.Learner
	}
	return connected(linkTo(z.links, m.ID))
}

// find returns the addresses of a name in the zone. The system's resolver may forward the query to this
// server, and return its outdated response. So if a member is connected from another address, find returns
// that address.
func (z *memberZone) find(m dnssrv.Member, host string) []netip.Addr {
	ctx, cancel := context.WithDeadline(z.ctx, z.deadline)
	defer cancel()
	addrs, err := z.host.Resolver.LookupPublished(ctx, host)
	if err != nil {
		addrs = z.lastAddrs[host]
	}

	var observed []netip.Addr
	if m.ID == z.host.ID.MemberID {
		observed = z.ownAddrs()
	} else if p := linkTo(z.links, m.ID); p.Addr.IsValid() {
		observed = []netip.Addr{p.Addr}
	}
	if len(observed) > 0 && !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return slices.Contains(observed, a) }) {
		addrs = observed[:1]
	}

	z.lastAddrs[host] = addrs
	return addrs
}

// ownAddrs returns the addresses at which members may reach this one, the likeliest first.
func (z *memberZone) ownAddrs() []netip.Addr {
	host := config.LocalNetwork()
	var out []netip.Addr
	for _, u := range z.host.Config.ListenPeerURLs {
		if addr, err := netip.ParseAddr(u.Hostname()); err == nil && !addr.IsUnspecified() {
			out = append(out, addr.Unmap())
		}
	}
	if len(out) > 0 {
		return out
	}
	if addr, err := netip.ParseAddr(host.DefaultAddr); err == nil {
		out = append(out, addr)
	}
	return append(out, host.Addrs...)
}

// NameServer returns the record of the name server itself if it listens on all interfaces: the
// address of the default route.
func NameServer(listenAddr netip.AddrPort, domain string) []dnssrv.Record {
	addr, err := netip.ParseAddr(config.LocalNetwork().DefaultAddr)
	if err != nil || !listenAddr.Addr().IsUnspecified() {
		return nil
	}
	return []dnssrv.Record{{Host: "ns." + domain, Addr: addr}}
}
