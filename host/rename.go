package host

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
)

// DNSName returns the host of a single URL, or "" unless that is a name that other hosts can resolve.
func DNSName(urls []string) string {
	if len(urls) != 1 {
		return ""
	}
	u, err := url.Parse(urls[0])
	if err != nil || config.IsSocket(*u) || config.IsLocal(*u) {
		return ""
	}
	name := strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	if _, err := netip.ParseAddr(name); err == nil || strings.HasSuffix(name, ".invalid") {
		return ""
	}
	return name
}

// followName gives the client URLs that came from discovery the new name in this member's peer URL. The name
// reaches the certificates, so only an operator chooses it. Discovery can only hold it back.
func (h *Host) followName(ctx context.Context) {
	if newName := DNSName(h.resumedPeerURLs()); newName != "" && newName != DNSName(h.ID.PeerURLs) {
		h.ID.RenamedTo = newName
	}

	source := config.PeerSourceOf(h.Config)
	derived := len(h.UserConfig.AdvertiseClientURLs) == 0 && source.DescribesHost && source.ListsMembers
	if !derived || h.ID.RenamedTo == "" {
		return
	}

	urls := slices.Clone(h.ID.ClientURLs)
	for i, text := range urls {
		if u, err := url.Parse(text); err == nil && DNSName([]string{text}) != "" {
			u.Host = net.JoinHostPort(h.ID.RenamedTo, u.Port())
			urls[i] = u.String()
		}
	}

	if !slices.Equal(urls, h.ID.ClientURLs) && h.isForClients(ctx, h.ID.RenamedTo) {
		h.Log.Info().Strs("from", h.ID.ClientURLs).Strs("to", urls).Msg("the client URLs follow this host's new name")
		h.ID.ClientURLs = slices.Compact(urls)
	}
}

// isForClients reports whether the SRV records for clients have a name, or there are none.
func (h *Host) isForClients(ctx context.Context, name string) bool {
	if h.Config.DiscoverySRV == "" {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	found, err := dnssrv.ClientEndpoints(ctx, h.Resolver, h.Config.DiscoverySRV, h.Config.DiscoverySRVName)
	if errors.Is(err, dnssrv.ErrUnavailable) { // the server may refuse only the names that it lacks
		services, err := dnssrv.LookupServices(ctx, h.Resolver, h.Config.DiscoverySRV, h.Config.DiscoverySRVName)
		return err == nil && !services.Client.Published && !services.ClientTLS.Published
	}
	if err != nil {
		return errors.Is(err, dnssrv.ErrNotFound)
	}
	return slices.ContainsFunc(slices.Concat(found.TLS, found.Plain), func(u string) bool { return DNSName([]string{u}) == name })
}

// PublishedNames returns the targets of the SRV records that send TLS clients to this member, which has
// peerURLs. It leaves out what does not resolve.
func (h *Host) PublishedNames(ctx context.Context, peerURLs []string) (names []string) {
	found, err := dnssrv.ClientEndpoints(ctx, h.Resolver, h.Config.DiscoverySRV, h.Config.DiscoverySRVName)
	if err != nil {
		return nil
	}

	for _, record := range h.ownRecords(ctx, found.TLS, peerURLs, h.Config.ListenClientURLs) {
		names = append(names, record.Hostname())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ownRecords returns the URLs of those SRV records that lead to the client listeners of the member with peerURLs.
func (h *Host) ownRecords(ctx context.Context, records, peerURLs []string, listeners config.URLs) (own config.URLs) {
	ownAddrs := h.addressesOf(ctx, peerURLs...)
	ownAddrs = append(ownAddrs, interfacesOf(listeners)...)
	for _, text := range records[:min(len(records), bootstrap.MaxPeers)] {
		u, err := url.Parse(text)
		if err != nil {
			continue
		}
		listens := slices.ContainsFunc(listeners, func(l url.URL) bool { return l.Port() == u.Port() })
		if listens && overlap(h.addressesOf(ctx, text), ownAddrs) {
			own = append(own, *u)
		}
	}
	return own
}

// interfacesOf returns the addresses of this host that listeners cover, without loopback.
func interfacesOf(listeners config.URLs) []netip.Addr {
	return slices.DeleteFunc(config.LocalNetwork().Addrs, func(addr netip.Addr) bool {
		covers := func(u url.URL) bool { return config.IsWildcard(u.Hostname()) || u.Hostname() == addr.String() }
		return addr.IsLoopback() || !slices.ContainsFunc(listeners, covers)
	})
}

func (h *Host) addressesOf(ctx context.Context, urls ...string) (all []netip.Addr) {
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil {
			addrs, _ := h.Resolver.LookupPublished(ctx, u.Hostname()) // none after a failure
			all = append(all, addrs...)
		}
	}
	return all
}
