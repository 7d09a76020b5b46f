package host

import (
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/config"
)

// checkPeerPort refuses a first start if discovery has given this host its client port as its peer port.
func (h *Host) checkPeerPort(plan bootstrap.Plan) error {
	source := config.PeerSourceOf(h.Config)
	discovered := source.DescribesHost && source.ListsMembers && len(h.UserConfig.AdvertisePeerURLs) == 0
	if !discovered {
		return nil
	}

	peers, err := config.ParseURLs(strings.Join(plan.PeerURLs, ","))
	if err != nil {
		return err
	}
	clients, _ := config.ParseURLs(strings.Join(plan.ClientURLs, ",")) // fillURLs reports an invalid one

	i := slices.IndexFunc(peers, func(peer url.URL) bool { return h.isClientPort(peer, clients) })
	switch {
	case i < 0:
		return nil
	case h.Config.DiscoverySRV == "":
		return bootstrap.Refusef("--%s lists this host as %s, but that is its client port; use the peer port, usually 2380",
			source.Flag, peers[i].Host)
	}
	return bootstrap.Refusef("--discovery-srv %s: the server's SRV record lists this host as %s, but that is its client port; "+
		"publish the peer port, usually 2380, in the _etcd-server-ssl or _etcd-server record", h.Config.DiscoverySRV, peers[i].Host)
}

// isClientPort reports whether a peer URL leads to a listener for clients. advertised are the client URLs.
func (h *Host) isClientPort(peer url.URL, advertised config.URLs) bool {
	listeners := h.Config.ListenClientURLs
	if len(listeners) == 0 {
		listeners = config.ClientListenURLs(h.Config, advertised)
	}

	mayBeForwarded := len(h.UserConfig.ListenPeerURLs) > 0
	if mayBeForwarded && !slices.ContainsFunc(advertised, func(u url.URL) bool { return u.Host == peer.Host }) {
		return false
	}

	peerListener := config.PeerListenURLs(h.Config, config.URLs{peer}, config.LocalNetwork())[0]
	return slices.ContainsFunc(listeners, func(u url.URL) bool {
		overlaps := u.Hostname() == peerListener.Hostname() || config.IsWildcard(u.Hostname()) || config.IsWildcard(peerListener.Hostname())
		return overlaps && u.Port() == peerListener.Port() && !config.IsSocket(u)
	})
}
