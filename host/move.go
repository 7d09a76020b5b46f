package host

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/datadir"
)

// RecordMove records that the membership has another host in this member's peer URL, as after "member update".
// The next start needs it for its certificates, before the database is open.
func (h *Host) RecordMove(peerURLs []string) {
	id := h.Recorded()
	from := cmp.Or(id.MovedTo, hostOfOnly(id.PeerURLs))
	to := hostOfOnly(peerURLs)
	if from == "" || to == "" || from == to {
		return
	}

	h.TryRecord(func(id *datadir.Identity) {
		id.MovedFrom = cmp.Or(id.MovedFrom, from)
		id.MovedTo = to
	}, "cannot record the new peer address in the data directory; retrying")
}

// followMove moves the client URLs along with the peer URL, if they are at its old address, and this host has lost that.
// Only the first start after a move does so. Later, a missing address is more likely an interface that is not up yet.
func (h *Host) followMove() {
	from, to := h.ID.MovedFrom, h.ID.MovedTo
	if stored, fromFlag := hostOfOnly(h.ID.PeerURLs), hostOfOnly(h.resumedPeerURLs()); fromFlag != stored {
		from = cmp.Or(from, to, stored)
		to = fromFlag
	}
	if len(h.UserConfig.AdvertiseClientURLs) > 0 || to == "" || !isAddress(from) {
		return
	}

	urls := slices.Clone(h.ID.ClientURLs)
	for i, text := range urls {
		if u, err := url.Parse(text); err == nil && u.Hostname() == from && !IsLocal(text) {
			u.Host = net.JoinHostPort(to, u.Port())
			urls[i] = u.String()
		}
	}

	if !slices.Equal(urls, h.ID.ClientURLs) {
		h.Log.Info().Strs("from", h.ID.ClientURLs).Strs("to", urls).Msg("the client URLs follow this member's new peer URL")
		h.ID.ClientURLs = slices.Compact(urls)
	}
}

// hostOfOnly returns the host of a single URL, or "" unless that is an address or a name that other hosts can reach.
func hostOfOnly(urls []string) string {
	if len(urls) == 1 && isAddress(doctor.HostOf(urls[0])) {
		return doctor.HostOf(urls[0])
	}
	return DNSName(urls)
}

// isAddress reports whether a host is an IP address other than loopback.
func isAddress(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && !addr.IsLoopback()
}
