package config

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
)

// staticPeers is the source for --initial-cluster: a list. It describes the host if findsOwnEntry.
var staticPeers = PeerSource{
	Flag:         "initial-cluster",
	value:        func(c Config) string { return c.InitialCluster },
	Open:         staticSource,
	ListsMembers: true,
}

// findsOwnEntry reports whether a host takes its name and URLs from its entry in --initial-cluster. That opens its
// ports to the network, so only the built-in CA may decide who connects.
func (c Config) findsOwnEntry() bool {
	if c.InitialCluster == "" || c.Name != "" || c.AdoptCA || !c.BuiltInCA() {
		return false
	}

	peers, _ := bootstrap.ParseRunningCluster(c.InitialCluster) // a start reports an invalid list
	listsDefault := slices.ContainsFunc(peers, func(p bootstrap.Peer) bool { return p.Name == DefaultName })
	identifiesHosts := slices.ContainsFunc(peers, func(p bootstrap.Peer) bool { return !OnlyLocal(p.PeerURLs) })
	return identifiesHosts && !listsDefault
}

func staticSource(c Config, r *dnssrv.Resolver, joining bool) (bootstrap.Source, error) {
	parse := bootstrap.ParseInitialCluster
	if joining {
		parse = bootstrap.ParseRunningCluster
	}
	peers, err := parse(c.InitialCluster)
	if err != nil {
		return nil, err
	}

	// A host's own name may have a loopback address in the hosts file, and another one in DNS.
	source := &bootstrap.Static{Peers: peers, Hosts: func(ctx context.Context, host string) ([]netip.Addr, error) {
		addrs, err := r.LookupHost(ctx, host)
		if err == nil && addrs[0].IsLoopback() {
			published, _ := r.LookupPublished(ctx, host)
			addrs = append(addrs, published...)
		}
		return addrs, err
	}}
	if c.findsOwnEntry() {
		source.ClientURLs = c.clientURLsOfEntry
	}
	return source, nil
}

// clientURLsOfEntry returns the client URLs at the first host of an entry that other hosts can reach.
func (c Config) clientURLsOfEntry(peerURLs []string) []string {
	urls, _ := ParseURLs(strings.Join(peerURLs, ",")) // the list has been parsed
	for _, u := range urls {
		if !IsLocal(u) {
			return ClientURLsAt(c, u.Hostname())
		}
	}
	return ClientURLsAt(c, "localhost")
}
