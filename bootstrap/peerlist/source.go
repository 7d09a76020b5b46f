package peerlist

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/base/lazy"
)

// PeerPort is the port of an address that has none.
const PeerPort = "2380"

// A List returns hosts, each with an optional scheme and port.
type List func(context.Context) ([]string, error)

// Source is a bootstrap.Source in which each address is a peer.
type Source struct {
	Flag   string // for messages
	List   List
	Scheme string // of the peer URLs
	// Hosts resolves names, and Local returns the addresses of this host.
	Hosts bootstrap.HostLookup
	Local func() []netip.Addr
	// ClientURLs returns the client URLs of this member, given its host.
	ClientURLs func(host string) []string
}

// DNS lists the addresses of a name, which may have a port.
func DNS(hosts bootstrap.HostLookup, name string) List {
	host, port := Split(name)
	return func(ctx context.Context) (list []string, err error) {
		addrs, err := hosts(ctx, host)
		for _, addr := range addrs {
			list = append(list, net.JoinHostPort(addr.String(), cmp.Or(port, PeerPort)))
		}
		return list, err
	}
}

// CheckName validates a value of --discovery-dns. defaultPort applies if the name has no port.
func CheckName(name, defaultPort string) error {
	host, port := Split(name)
	_, err := bootstrap.ParseURLs("", []string{"http://" + net.JoinHostPort(host, cmp.Or(port, defaultPort))})
	if _, notAddr := netip.ParseAddr(host); err != nil || notAddr == nil || strings.ContainsAny(host, ":/ ,") {
		return fmt.Errorf("--discovery-dns %q is not a DNS name with an optional port, such as conclave.example.com or conclave.example.com:%s", bootstrap.HideUsers(name), defaultPort)
	}
	return nil
}

// Split separates an address from its optional port.
func Split(address string) (host, port string) {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return strings.Trim(address, "[]"), ""
}

// validHost matches host names and IP addresses. URLs allow more characters.
var validHost = lazy.Regexp(`^[a-z0-9._:-]+$`)

// placeholderPattern matches the punctuation of JSON and YAML lists, and what the AWS CLI, jq and kubectl print
// for an instance without an address.
var placeholderPattern = lazy.Regexp(`^(?i)[][]*(-*|(none|null|<none>)(:\d+)?)[][]*$`)

// entry is one listed address.
type entry struct{ host, port, url string }

// Lookup implements bootstrap.Source.
func (s *Source) Lookup(ctx context.Context, self bootstrap.Self) (bootstrap.Answer, error) {
	entries, err := s.entries(ctx)
	if err != nil {
		return bootstrap.Answer{}, fmt.Errorf("--%s: %w", s.Flag, err)
	}

	answer := bootstrap.Answer{ClientURLs: slices.Clone(self.ClientURLs)}
	if answer.Self, err = s.find(ctx, self.PeerURLs, entries); err != nil {
		return bootstrap.Answer{}, err
	}
	for _, e := range entries {
		answer.Peers = append(answer.Peers, bootstrap.Peer{Name: e.name(), PeerURLs: []string{e.url}})
	}
	if answer.Self == bootstrap.Unknown {
		answer.Missing = []string{fmt.Sprintf("--%s lists %d addresses, but not this host (%s); add it, or set --initial-advertise-peer-urls to its listed address",
			s.Flag, len(entries), cmp.Or(strings.Join(self.PeerURLs, ","), fmt.Sprint(s.ownAddrs())))}
		return answer, nil
	}

	own := &answer.Peers[answer.Self]
	own.Name = cmp.Or(self.Name, own.Name)
	if len(answer.ClientURLs) == 0 {
		answer.ClientURLs = s.ClientURLs(entries[answer.Self].host)
	}
	return answer, nil
}

// entries returns the list in an order that does not depend on the answer, with IPv4 before IPv6.
func (s *Source) entries(ctx context.Context) ([]entry, error) {
	list, err := s.List(ctx)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}

	var entries []entry
	for _, item := range list {
		if scheme, rest, isURL := strings.Cut(item, "://"); isURL && rest != "" {
			if !strings.EqualFold(scheme, s.Scheme) {
				return nil, fmt.Errorf("item %d is a URL with another scheme than %s://, which the peers use; list only the host and port", len(entries)+1, s.Scheme)
			}
			item = strings.TrimSuffix(rest, "/")
		}
		if placeholderPattern().MatchString(item) {
			continue
		}

		host, port := Split(item)
		e := entry{host: strings.ToLower(strings.TrimSuffix(host, ".")), port: cmp.Or(port, PeerPort)}
		if addr, err := netip.ParseAddr(host); err == nil {
			e.host = addr.Unmap().String()
		}

		urls, err := bootstrap.ParseURLs("", []string{s.Scheme + "://" + net.JoinHostPort(e.host, e.port)})
		if err != nil || !validHost().MatchString(e.host) || bootstrap.CheckName(e.name()) != nil {
			// The text is not quoted, because a command that fails may print anything.
			return nil, fmt.Errorf("item %d is not a host with an optional port, such as 10.0.0.1 or 10.0.0.1:2380", len(entries)+1)
		}
		e.url = urls[0]
		entries = append(entries, e)
	}

	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.url, b.url) })
	if entries = slices.Compact(entries); len(entries) > bootstrap.MaxPeers {
		return nil, fmt.Errorf("%d addresses are listed; the maximum is %d", len(entries), bootstrap.MaxPeers)
	}
	return entries, nil
}

func (e entry) name() string { return DefaultName(e.host, e.port) }

// DefaultName returns the name of a member without --name.
func DefaultName(host, port string) string {
	name := host
	if _, err := netip.ParseAddr(host); err == nil {
		name = "ip-" + strings.NewReplacer(".", "-", ":", "-").Replace(host)
	}
	if port != PeerPort {
		name += "-" + port
	}
	return name
}

// find returns the entry of this member: the one that it advertises, or else the first with an
// address of this host.
func (s *Source) find(ctx context.Context, advertised []string, entries []entry) (int, error) {
	if len(advertised) > 1 {
		return 0, bootstrap.Refusef("--initial-advertise-peer-urls has %d URLs, but --%s supports one for each host", len(advertised), s.Flag)
	}

	own := s.ownAddrs()
	port := ""
	if len(advertised) == 1 {
		u, err := url.Parse(advertised[0])
		if err != nil || u.Scheme != s.Scheme {
			return 0, bootstrap.Refusef("--initial-advertise-peer-urls %s: the peers of --%s use %s://", advertised[0], s.Flag, s.Scheme)
		}
		if i := slices.IndexFunc(entries, func(e entry) bool { return bootstrap.SameURL(e.url, advertised[0]) }); i >= 0 {
			return i, nil
		}
		own = s.resolve(ctx, u.Hostname())
		port = u.Port()
	}

	// No URL matched literally, so compare the resolved addresses.
	found := bootstrap.Unknown
	for i, e := range entries {
		switch {
		case port != "" && e.port != port: // not the advertised port
		case !slices.ContainsFunc(s.resolve(ctx, e.host), func(a netip.Addr) bool { return slices.Contains(own, a) }):
		case found == bootstrap.Unknown:
			found = i
		case entries[found].port != e.port:
			return 0, bootstrap.Refusef("--%s lists this host with two ports (%s and %s); select one with --initial-advertise-peer-urls", s.Flag, entries[found].url, e.url)
		}
	}
	return found, nil
}

// resolve returns the addresses of a host. A name that does not resolve matches nothing.
func (s *Source) resolve(ctx context.Context, host string) []netip.Addr {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}
	}
	addrs, _ := s.Hosts(ctx, host)
	return addrs
}

// ownAddrs returns the addresses that identify this host. Every host has the loopback addresses.
func (s *Source) ownAddrs() []netip.Addr {
	return slices.DeleteFunc(slices.Clone(s.Local()), func(a netip.Addr) bool { return a.IsLoopback() || a.IsLinkLocalUnicast() })
}
