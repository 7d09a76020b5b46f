package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
)

// HostLookup resolves a host name to its addresses. nil means the system's resolver.
type HostLookup func(ctx context.Context, host string) ([]netip.Addr, error)

// Static is the source behind --initial-cluster: the list itself. This member is the entry with
// its name. If it advertises peer URLs, they must be those of the entry; a host name and its
// address count as equal.
//
// A member without a name is the entry with its peer URLs, or else the one with an address of this host.
type Static struct {
	// Peers is the list, from ParseInitialCluster.
	Peers []Peer
	// Hosts resolves names when URLs have to be compared; nil means the
	// system's resolver.
	Hosts HostLookup
	// Interfaces lists this host's addresses.
	Interfaces Interfaces
	// ClientURLs, if not nil, returns the client URLs of a member that has none, given its peer URLs.
	ClientURLs func(peerURLs []string) []string
}

var _ Source = (*Static)(nil)

// Lookup implements Source. All its errors are ErrRefused, except when a host name that must be
// compared does not resolve. The answer is incomplete while no entry matches a member without a name.
func (s *Static) Lookup(ctx context.Context, self Self) (Answer, error) {
	own, missing, err := s.find(ctx, self)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return Answer{}, err
	}

	answer := Answer{Peers: slices.Clone(s.Peers), Self: own, ClientURLs: slices.Clone(self.ClientURLs)}
	switch {
	case own == Unknown:
		answer.Missing = []string{missing}
	case len(answer.ClientURLs) == 0 && s.ClientURLs != nil:
		answer.ClientURLs = s.ClientURLs(s.Peers[own].PeerURLs)
	}
	return answer, nil
}

// find returns which entry is this member, or what is missing to decide it.
func (s *Static) find(ctx context.Context, self Self) (own int, missing string, err error) {
	switch {
	case self.Name != "":
		own, err = s.findByName(ctx, self)
	case len(self.PeerURLs) > 0:
		own, missing, err = s.findByURLs(ctx, self.PeerURLs)
	default:
		own, missing, err = s.findByHost(ctx)
	}

	if err == nil && own != Unknown && s.Peers[own].Name == "" {
		err = Refusef("--initial-cluster lists this host without a name (%s); put the member's name before the =", s.Peers[own].PeerURLs[0])
	}
	return own, missing, err
}

func (s *Static) findByName(ctx context.Context, self Self) (int, error) {
	i := slices.IndexFunc(s.Peers, func(p Peer) bool { return p.Name == self.Name })
	if i < 0 {
		names := make([]string, 0, len(s.Peers))
		for _, p := range s.Peers {
			if p.Name != "" {
				names = append(names, p.Name)
			}
		}
		return Unknown, Refusef("couldn't find local name %q in the initial cluster configuration: "+
			"--initial-cluster lists %s; set --name to one of these", self.Name, strings.Join(names, ", "))
	}

	if err := ctx.Err(); err != nil || len(self.PeerURLs) == 0 {
		return i, err
	}
	return i, s.compare(ctx, self, s.Peers[i].PeerURLs)
}

// findByURLs looks for the entry of the advertised peer URLs: as written, else by resolved address.
func (s *Static) findByURLs(ctx context.Context, peerURLs []string) (int, string, error) {
	if i := slices.IndexFunc(s.Peers, func(p Peer) bool { return SpelledAlike(p.PeerURLs, peerURLs) }); i >= 0 {
		return i, "", nil
	}

	var matched []int
	for i, p := range s.Peers {
		if same, _ := sameURLs(ctx, s.Hosts, peerURLs, p.PeerURLs); same { // a name that does not resolve matches nothing
			matched = append(matched, i)
		}
	}

	advertised := strings.Join(peerURLs, ",")
	switch len(matched) {
	case 1:
		return matched[0], "", nil
	case 0:
		return Unknown, fmt.Sprintf("no entry of --initial-cluster matches --initial-advertise-peer-urls %s; "+
			"specify the URLs as they appear in this host's entry", advertised), nil
	}
	return Unknown, "", Refusef("--initial-advertise-peer-urls %s matches %d entries of --initial-cluster; "+
		"specify the URLs as they appear in this host's entry", advertised, len(matched))
}

// findByHost looks for the one entry that resolves to an address of this host. A member that guesses among several
// could take another's identity. Other entries need not resolve, because their hosts may be gone.
func (s *Static) findByHost(ctx context.Context) (int, string, error) {
	local, err := s.Interfaces.OwnAddrs()
	if err != nil {
		return Unknown, "", err
	}

	resolved := s.resolve(ctx)
	described := make([]string, len(s.Peers))
	for i, p := range s.Peers {
		described[i] = fmt.Sprintf("%s (%s)", formatEntry(p.Name, p.PeerURLs), resolved[i])
	}

	matched := local.Match(resolved)
	switch len(matched) {
	case 1:
		return matched[0], "", nil
	case 0:
		return Unknown, fmt.Sprintf("no entry of --initial-cluster resolves to an address of this host (%s; loopback is ignored); "+
			"the entries are %s; correct the list or DNS, or set --initial-advertise-peer-urls to the URL of this host's entry",
			local, strings.Join(described, ", ")), nil
	}

	var ambiguous []string
	for _, i := range matched {
		ambiguous = append(ambiguous, described[i])
	}
	return Unknown, "", Refusef("%d entries of --initial-cluster resolve to addresses of this host: %s; "+
		"set --initial-advertise-peer-urls to select this member", len(matched), strings.Join(ambiguous, ", "))
}

// resolve returns the addresses of each entry. It has at most MaxPeers lookups in progress.
func (s *Static) resolve(ctx context.Context) []Addrs {
	resolved := make([]Addrs, len(s.Peers))
	var lookups sync.WaitGroup
	for i, p := range s.Peers {
		lookups.Go(func() {
			for _, peerURL := range p.PeerURLs {
				resolved[i] = append(resolved[i], s.addrsOf(ctx, peerURL)...)
			}
		})
	}
	lookups.Wait()
	return resolved
}

// addrsOf returns the addresses of a URL's host, or none if it does not resolve.
func (s *Static) addrsOf(ctx context.Context, peerURL string) (addrs Addrs) {
	u, err := url.Parse(peerURL)
	if err != nil || strings.HasPrefix(u.Scheme, "unix") {
		return nil
	}
	if addr, err := netip.ParseAddr(u.Hostname()); err == nil {
		return Addrs{addr.Unmap().WithZone("")}
	}

	hosts := s.Hosts
	if hosts == nil {
		hosts = systemHosts
	}
	found, _ := hosts(ctx, u.Hostname()) // the message lists the entry without an address
	for _, addr := range found {
		addrs = append(addrs, addr.Unmap())
	}
	return addrs
}

// compare checks the advertised URLs against those of the entry. Its errors are etcd's, followed by a remedy.
func (s *Static) compare(ctx context.Context, self Self, entry []string) error {
	same, err := sameURLs(ctx, s.Hosts, self.PeerURLs, entry)
	if err != nil {
		return fmt.Errorf("compare --initial-advertise-peer-urls with --initial-cluster: %w", err)
	}
	if same {
		return nil
	}

	advertised := strings.Join(self.PeerURLs, ",")
	if extra := without(entry, self.PeerURLs); len(extra) > 0 {
		return Refusef("--initial-cluster has %s but missing from --initial-advertise-peer-urls=%s; "+
			"the two flags must match", formatEntry(self.Name, extra), advertised)
	}
	extra := without(self.PeerURLs, entry)
	return Refusef("--initial-advertise-peer-urls has %s but missing from --initial-cluster=%s; "+
		"the two flags must match", strings.Join(extra, ","), formatEntry(self.Name, entry))
}

func systemHosts(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// without returns the items of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(u string) bool { return slices.Contains(b, u) })
}

func formatEntry(name string, urls []string) string {
	pairs := make([]string, 0, len(urls))
	for _, u := range urls {
		pairs = append(pairs, name+"="+u)
	}
	return strings.Join(pairs, ",")
}
