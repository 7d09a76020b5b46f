package daemon

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/addrcache"
	"github.com/conclave-kv/conclave/host/notice"
	"github.com/conclave-kv/conclave/mesh"
)

// addressRetryInterval is the pause after a failed write of the address cache.
const addressRetryInterval = 10 * time.Second

// openAddressCache opens the address cache, and returns mesh.Config.Remembered. Its writer stops before the data
// directory is unlocked.
func (a *attempt) openAddressCache() func(uint64) netip.Addr {
	owner := addrcache.Owner{Cluster: a.host.ID.ClusterID, Instance: a.host.ID.Instance}
	cache := addrcache.Open(a.host.Dir.AddressesPath(), owner)

	ctx, cancel := context.WithCancel(a.ctx)
	var writer sync.WaitGroup
	writer.Go(func() {
		select {
		case <-a.ready: // until then, the membership may be incomplete
			a.saveAddresses(ctx, cache)
		case <-ctx.Done():
		}
	})
	a.onClose("address cache", func() {
		cancel()
		writer.Wait()
	})
	return cache.Get
}

// saveAddresses keeps the cache up to date until ctx is done.
func (a *attempt) saveAddresses(ctx context.Context, cache *addrcache.Cache) {
	failing := false
	for {
		linksChanged := a.mesh.Changed()
		membersChanged := a.member.Changed()
		cache.Update(a.verifiedAddresses())

		err := cache.Save()
		if err != nil && !failing {
			a.log.Warn().Err(err).Msg("cannot save the peers' addresses, so a restart may need DNS; retrying")
		}
		failing = err != nil

		// After a failure, wait only for the timer, so that frequent changes do not cause a burst of retries.
		var retry <-chan time.Time
		if failing {
			linksChanged, membersChanged = nil, nil
			retry = time.After(addressRetryInterval)
		}
		select {
		case <-linksChanged:
		case <-membersChanged:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// verifiedAddresses has an entry for each member, which is invalid without a verified connection.
func (a *attempt) verifiedAddresses() addrcache.Addresses {
	links := a.mesh.Peers()
	verified := addrcache.Addresses{}
	for _, m := range a.member.View().Members.All() {
		verified[m.ID] = linkTo(links, m.ID).Verified
	}
	return verified
}

// resolvesPeers is false with a custom dialer, which may have its own names, or use a proxy.
func (a *attempt) resolvesPeers() bool { return a.host.Config.Dial == nil }

// watchPeerNames starts the checks of DNS.
func (a *attempt) watchPeerNames() *notice.DNS {
	dns := notice.NewDNS(a.peerNames, a.host.Resolver.LookupHost, a.log)
	if a.resolvesPeers() {
		a.background(dns.Run)
	}
	return dns
}

func (a *attempt) peerNames() (names []notice.PeerName) {
	for _, p := range a.mesh.Peers() {
		for _, text := range p.URLs {
			u, err := url.Parse(text)
			if err != nil || host.DNSName([]string{text}) == "" {
				continue
			}

			inUse := text == p.Target && p.Hint.Addr == ""
			names = append(names, notice.PeerName{Host: u.Hostname(), InUse: inUse})
		}
	}
	return names
}

// hintNotices reports the hinted connections that a failure of DNS does not explain.
func (a *attempt) hintNotices(dns *notice.DNS) (all []*notice.Notice) {
	for _, p := range a.mesh.Peers() {
		name, _, err := net.SplitHostPort(p.Hint.Named)
		if err == nil && !dns.Fails(name) {
			all = append(all, notice.Hinted(p.Hint.Named, p.Hint.Addr, dns.HintAge(name, p.Hint.Since)))
		}
	}
	return all
}

// pinPeerAddress sends a client's requests for a peer to the address of the open connection, so that they need no DNS.
func (a *attempt) pinPeerAddress(client *host.Client, p mesh.PeerStatus) {
	if p.Hint.Addr != "" {
		client.Reroute(p.Hint.Named, p.Hint.Addr)
		return
	}

	u, err := url.Parse(p.Target)
	routable := p.Addr.IsGlobalUnicast() || p.Addr.IsLoopback()
	if err == nil && p.Outbound && routable && a.resolvesPeers() {
		client.Reroute(u.Host, net.JoinHostPort(p.Addr.String(), u.Port()))
	}
}
