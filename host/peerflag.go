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
	"github.com/conclave-kv/conclave/host/config"
)

// At a first start, --initial-advertise-peer-urls selects an entry of discovery, which may have a name where the
// flag has an address. So a restart compares the flag with its earlier value, and not only with the member's URLs.

// peerFlag returns the current value for Identity.PeerFlag.
func (h *Host) peerFlag() *string {
	flag := strings.Join(h.UserConfig.AdvertisePeerURLs.Strings(), ",")
	return &flag
}

// addedAtPeerFlag reports whether a member has never started, and has the flag's URLs. A readmitted member has
// them if the flag had moved its predecessor.
func (h *Host) addedAtPeerFlag(m bootstrap.Member) bool {
	flagURLs := h.UserConfig.AdvertisePeerURLs.Strings()
	return m.Name == "" && len(flagURLs) > 0 && bootstrap.SpelledAlike(m.PeerURLs, flagURLs)
}

// resumedPeerURLs returns the peer URLs that the settings give an existing member.
func (h *Host) resumedPeerURLs() []string {
	flagURLs := h.UserConfig.AdvertisePeerURLs.Strings()
	if len(flagURLs) == 0 || h.peerFlagUndecided || bootstrap.SpelledAlike(flagURLs, h.ID.PeerURLs) {
		return h.ID.PeerURLs
	}
	if h.ID.PeerFlag == nil {
		return flagURLs
	}

	previous := strings.Split(*h.ID.PeerFlag, ",")
	switch {
	case config.AllSecure(flagURLs) && bootstrap.SpelledAlike(flagURLs, config.SecureURLs(previous)): // at most the scheme is new
		return config.SecureURLs(h.ID.PeerURLs)
	case bootstrap.SpelledAlike(flagURLs, previous):
		return h.ID.PeerURLs
	}
	return flagURLs
}

// inferPeerFlag completes an identity without PeerFlag. The flag counts as unchanged if it leads to the same
// address and port as the name in the member's URL.
func (h *Host) inferPeerFlag(ctx context.Context) {
	name := DNSName(h.ID.PeerURLs)
	if h.ID.PeerFlag != nil || name == "" || len(h.UserConfig.AdvertisePeerURLs) != 1 {
		return
	}

	flagURL := h.UserConfig.AdvertisePeerURLs[0]
	flagName := DNSName([]string{flagURL.String()})
	memberURL, err := url.Parse(h.ID.PeerURLs[0])
	if err != nil || memberURL.Port() != flagURL.Port() || flagName == name {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()

	usesSRV := h.Config.DiscoverySRV != ""
	if flagName != "" {
		isAlias := usesSRV && !slices.Contains(h.listedNames(ctx), flagName)
		if !isAlias {
			return // the host was renamed
		}
	}

	memberAddrs, memberErr := h.Resolver.LookupPublished(ctx, name)
	flagAddrs, flagErr := h.Resolver.LookupPublished(ctx, flagURL.Hostname())
	if overlap(memberAddrs, flagAddrs) {
		h.ID.PeerFlag = h.peerFlag()
		return
	}

	unavailable := errors.Is(errors.Join(memberErr, flagErr), dnssrv.ErrUnavailable)
	shadowed := slices.ContainsFunc(memberAddrs, netip.Addr.IsLoopback) && !config.IsLocal(flagURL)
	unknown := unavailable || shadowed
	if unknown && usesSRV && memberURL.Scheme == flagURL.Scheme {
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
