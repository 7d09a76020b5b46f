package host

import (
	"context"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/host/config"
)

// At a first start, --initial-advertise-peer-urls selects an entry of discovery, which may have a name where the
// flag has an address. So a restart compares the flag with its earlier value, and not only with the member's URLs.

// peerFlag returns the current value for Identity.PeerFlag.
func (h *Host) peerFlag() *string {
	flag := strings.Join(h.Given.AdvertisePeerURLs.Strings(), ",")
	return &flag
}

// resumedPeerURLs returns the peer URLs that the settings give an existing member.
func (h *Host) resumedPeerURLs() []string {
	given := h.Given.AdvertisePeerURLs.Strings()
	if len(given) == 0 || h.peerFlagUndecided || bootstrap.SpelledAlike(given, h.ID.PeerURLs) {
		return h.ID.PeerURLs
	}
	if h.ID.PeerFlag == nil {
		return given
	}

	before := strings.Split(*h.ID.PeerFlag, ",")
	switch {
	case config.AllSecure(given) && bootstrap.SpelledAlike(given, config.SecureURLs(before)): // at most the scheme is new
		return config.SecureURLs(h.ID.PeerURLs)
	case bootstrap.SpelledAlike(given, before):
		return h.ID.PeerURLs
	}
	return given
}

// inferPeerFlag completes an identity without PeerFlag. The flag counts as unchanged if it leads to the same
// address and port as the name in the member's URL.
func (h *Host) inferPeerFlag(ctx context.Context) {
	name := DNSName(h.ID.PeerURLs)
	if h.ID.PeerFlag != nil || name == "" || len(h.Given.AdvertisePeerURLs) != 1 {
		return
	}

	given := h.Given.AdvertisePeerURLs[0]
	givenName := DNSName([]string{given.String()})
	own, err := url.Parse(h.ID.PeerURLs[0])
	if err != nil || own.Port() != given.Port() || givenName == name {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()

	usesSRV := h.Config.DiscoverySRV != ""
	if givenName != "" {
		isAlias := usesSRV && !slices.Contains(h.listedNames(ctx), givenName)
		if !isAlias {
			return // the host was renamed
		}
	}

	ownAddrs, ownErr := h.Resolver.LookupPublished(ctx, name)
	givenAddrs, givenErr := h.Resolver.LookupPublished(ctx, given.Hostname())
	if overlap(ownAddrs, givenAddrs) {
		h.ID.PeerFlag = h.peerFlag()
		return
	}

	unavailable := errors.Is(errors.Join(ownErr, givenErr), dnssrv.ErrUnavailable)
	shadowed := slices.ContainsFunc(ownAddrs, netip.Addr.IsLoopback) && !config.IsLocal(given)
	unknown := unavailable || shadowed
	if unknown && usesSRV && own.Scheme == given.Scheme {
		h.peerFlagUndecided = true
		h.Log.Warn().Strs("peer-urls", h.ID.PeerURLs).
			Msg("cannot resolve this member's name to compare it with --initial-advertise-peer-urls; keeping its peer URLs for this start")
	}
}

// listedNames returns the host names of the peers in discovery, or none after a failure.
func (h *Host) listedNames(ctx context.Context) (names []string) {
	source, err := h.Source(true)
	if err != nil {
		return nil
	}

	answer, _ := source.Lookup(ctx, bootstrap.Self{PeerURLs: h.CurrentURLs(h.ID.PeerURLs), ClientURLs: h.ID.ClientURLs})
	for _, p := range answer.Peers {
		names = append(names, DNSName(p.PeerURLs))
	}
	return names
}

func overlap(a, b []netip.Addr) bool {
	return slices.ContainsFunc(a, func(addr netip.Addr) bool { return slices.Contains(b, addr) })
}
