package dnssrv

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// find returns which entry is this member, or what is missing to decide it. There must be
// exactly one match, because a member that guesses could take another's identity.
func (s *Source) find(ctx context.Context, self bootstrap.Self, entries []entry) (own int, missing string, err error) {
	if len(self.PeerURLs) > 0 {
		return s.findByURLs(ctx, self.PeerURLs, entries)
	}
	return s.findByHost(entries)
}

// findByURLs looks for the entry of the advertised peer URLs: by host and port as
// written, else by port and resolved address.
func (s *Source) findByURLs(ctx context.Context, peerURLs []string, entries []entry) (int, string, error) {
	advertised := strings.Join(peerURLs, ",")
	var matched []int
	var unmatched []string
	for _, text := range peerURLs {
		u, err := url.Parse(text)
		if err != nil {
			return 0, "", bootstrap.Refusef("--initial-advertise-peer-urls: %w", err)
		}

		found, err := s.entriesFor(ctx, u, entries)
		if err != nil {
			return bootstrap.Unknown, fmt.Sprintf("the host of --initial-advertise-peer-urls %s does not resolve (%s)", text, reason(err)), nil
		}
		if len(found) == 0 {
			unmatched = append(unmatched, text)
			continue
		}
		if err := s.checkScheme(u, entries[found[0]]); err != nil {
			return 0, "", err
		}
		matched = append(matched, found...)
	}

	slices.Sort(matched)
	matched = slices.Compact(matched)
	switch {
	case len(matched) == 0:
		return bootstrap.Unknown, fmt.Sprintf("no record of %s matches this member (--initial-advertise-peer-urls %s); "+
			"the records are %s; publish a record for it, or correct the flag%s", s.service(), advertised, formatEntries(entries), s.explainShadowed(entries)), nil
	case len(matched) > 1:
		return 0, "", bootstrap.Refusef("--initial-advertise-peer-urls %s matches %d records of %s: %s; "+
			"a member must match exactly one, so specify the host and port as they appear in its record", advertised, len(matched), s.service(), formatEntries(pick(entries, matched)))
	case len(unmatched) > 0:
		return 0, "", bootstrap.Refusef("--initial-advertise-peer-urls has %s, which no record of %s lists; "+
			"specify only the URL of this member's record: %s", strings.Join(unmatched, ","), s.service(), formatEntries(pick(entries, matched)))
	}
	return matched[0], "", nil
}

// entriesFor returns the indexes of the entries that an advertised URL points at.
func (s *Source) entriesFor(ctx context.Context, u *url.URL, entries []entry) ([]int, error) {
	host, port := normalizeName(u.Hostname()), u.Port()
	var exact, byAddress []int
	for i, e := range entries {
		if e.host == host && fmt.Sprint(e.port) == port {
			exact = append(exact, i)
		}
	}
	if len(exact) > 0 || host == "" {
		return exact, nil
	}

	addrs, err := s.Resolver.LookupPublished(ctx, host)
	if err != nil {
		return nil, err
	}
	for i, e := range entries {
		if fmt.Sprint(e.port) == port && e.addrs.Overlap(addrs) {
			byAddress = append(byAddress, i)
		}
	}
	return byAddress, nil
}

// checkScheme rejects an advertised URL whose scheme differs from that of the records. The error is etcd's,
// followed by a remedy.
func (s *Source) checkScheme(u *url.URL, e entry) error {
	scheme := map[bool]string{true: "https", false: "http"}[s.Secure]
	if u.Scheme == scheme {
		return nil
	}
	return bootstrap.Refusef("bootstrap at %s://%s from DNS for %s has scheme mismatch with expected peer %s; use %s:// in --initial-advertise-peer-urls",
		scheme, e.hostPort(), serviceFor("etcd-server", s.Secure, s.Name), u, scheme)
}

// findByHost looks for the one entry that resolves to an address of this host.
func (s *Source) findByHost(entries []entry) (int, string, error) {
	local, err := s.Interfaces.OwnAddrs()
	if err != nil {
		return 0, "", err
	}

	resolved := make([]bootstrap.Addrs, len(entries))
	for i, e := range entries {
		resolved[i] = e.addrs
	}
	matched := local.Match(resolved)

	switch len(matched) {
	case 1:
		return matched[0], "", nil
	case 0:
		return bootstrap.Unknown, fmt.Sprintf("no record of %s resolves to an address of this host (%s; loopback is ignored); "+
			"the records are %s; publish a record for this host, or set --initial-advertise-peer-urls%s",
			s.service(), local, formatEntries(entries), s.explainShadowed(entries)), nil
	}
	return 0, "", bootstrap.Refusef("%d records of %s resolve to addresses of this host: %s; "+
		"set --name and --initial-advertise-peer-urls to select this member", len(matched), s.service(), formatEntries(pick(entries, matched)))
}

// LookupPublished returns the addresses by which others know a host. Many systems list their
// own name in the hosts file with a loopback address (Debian: 127.0.1.1). In that case it uses
// the answer of DNS, from behind a local resolver if that repeats the file.
// Unlike LookupHost, it does not continue with other search domains, or with only
// the AAAA records, after a timeout or SERVFAIL.
func (r *Resolver) LookupPublished(ctx context.Context, host string) ([]netip.Addr, error) {
	addrs, err := r.lookupHost(ctx, host, true)
	if err != nil || !r.isShadowed(host, addrs) {
		return addrs, err
	}

	if published, err := r.lookupDNS(ctx, host, true); err == nil {
		addrs = published
	}
	if !slices.ContainsFunc(addrs, netip.Addr.IsLoopback) { // dnsmasq adds the zone's AAAA records to the file's address
		return addrs, nil
	}

	if published := r.lookupUpstream(ctx, host); len(published) > 0 {
		return published, nil
	}
	return addrs, nil
}

func allLoopback(addrs []netip.Addr) bool {
	return !slices.ContainsFunc(addrs, func(a netip.Addr) bool { return !a.IsLoopback() })
}

func pick(entries []entry, indexes []int) []entry {
	picked := make([]entry, 0, len(indexes))
	for _, i := range indexes {
		picked = append(picked, entries[i])
	}
	return picked
}
