package bootstrap

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
)

// endpoint is the target of a URL, for comparing two spellings of it.
type endpoint struct {
	scheme, host, port string
	addrs              []netip.Addr // filled only when spellings differ
}

// SameURL reports whether two URLs mean the same place: letter case, a final dot, the forms of
// an address, and localhost for its own two addresses make no difference. Nothing is resolved.
func SameURL(a, b string) bool {
	if a == b {
		return true
	}
	both, err := parseEndpoints([]string{a, b})
	if err != nil {
		return false
	}
	x, y := both[0], both[1]
	bothLocal := x.isLocalhostAlias(y) || y.isLocalhostAlias(x)
	samePort := x.scheme == y.scheme && x.port == y.port
	return sameEndpoint(x, y) || (samePort && bothLocal)
}

// SpelledAlike reports whether two lists of URLs differ only in their order and in the spelling
// of each URL. Unlike SameURL, it treats localhost and its addresses as different, because
// certificates do.
func SpelledAlike(a, b []string) bool {
	left, err := parseEndpoints(a)
	right, rightErr := parseEndpoints(b)
	if err != nil || rightErr != nil || len(a) != len(b) {
		return slices.Equal(a, b)
	}
	left, _ = removeMatches(left, right, sameEndpoint)
	return len(left) == 0
}

// normalizeURL normalizes a URL, so that all its spellings compare equal.
func normalizeURL(u string) string {
	p, err := parseEndpoints([]string{u})
	if err != nil {
		return u
	}
	return p[0].scheme + "://" + p[0].host + " " + p[0].port
}

// isLocalhostAlias reports whether p is called localhost and q is an address of that name.
func (p endpoint) isLocalhostAlias(q endpoint) bool {
	return p.host == "localhost" && (q.host == "127.0.0.1" || q.host == "::1")
}

// sameURLs reports whether two lists of canonical URLs point at the same
// places, in any order. Spelling decides when it is equal; otherwise host
// names are resolved, and two hosts are the same when they share an address.
// As in etcd "localhost" is not resolved: it equals only itself.
func sameURLs(ctx context.Context, hosts HostLookup, a, b []string) (bool, error) {
	if len(a) != len(b) {
		return false, nil
	}

	left, err := parseEndpoints(a)
	if err != nil {
		return false, err
	}
	right, err := parseEndpoints(b)
	if err != nil {
		return false, err
	}

	left, right = removeMatches(left, right, sameEndpoint)
	if len(left) == 0 {
		return true, nil
	}

	for _, list := range [][]endpoint{left, right} {
		if err := resolve(ctx, hosts, list); err != nil {
			return false, err
		}
	}
	left, _ = removeMatches(left, right, sameAddress)
	return len(left) == 0, nil
}

func parseEndpoints(urls []string) ([]endpoint, error) {
	list := make([]endpoint, 0, len(urls))
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil {
			return nil, err
		}

		p := endpoint{scheme: u.Scheme, host: strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), port: u.Port()}
		if n, err := strconv.ParseUint(p.port, 10, 16); err == nil {
			p.port = strconv.FormatUint(n, 10) // 02380 is 2380
		}
		if u.Scheme == "unix" || u.Scheme == "unixs" {
			p.host = path.Clean(u.Host + u.Path)
			p.port = ""
		}
		if addr, err := netip.ParseAddr(p.host); err == nil {
			p.host = addr.Unmap().String()
		}
		list = append(list, p)
	}
	return list, nil
}

func resolve(ctx context.Context, hosts HostLookup, list []endpoint) error {
	if hosts == nil {
		hosts = systemHosts
	}

	for i, p := range list {
		if addr, err := netip.ParseAddr(p.host); err == nil {
			list[i].addrs = []netip.Addr{addr}
			continue
		}
		if p.host == "localhost" || strings.HasPrefix(p.scheme, "unix") {
			continue
		}

		addrs, err := hosts(ctx, p.host)
		if err != nil {
			return fmt.Errorf("resolve %s: %w", p.host, err)
		}
		for _, addr := range addrs {
			list[i].addrs = append(list[i].addrs, addr.Unmap())
		}
	}
	return nil
}

// removeMatches removes pairs that match, one of a against one of b, and returns
// what is left of both.
func removeMatches(a, b []endpoint, match func(x, y endpoint) bool) (restA, restB []endpoint) {
	restB = slices.Clone(b)
	for _, x := range a {
		i := slices.IndexFunc(restB, func(y endpoint) bool { return match(x, y) })
		if i < 0 {
			restA = append(restA, x)
			continue
		}
		restB = slices.Delete(restB, i, i+1)
	}
	return restA, restB
}

func sameEndpoint(x, y endpoint) bool {
	return x.scheme == y.scheme && x.host == y.host && x.port == y.port
}

func sameAddress(x, y endpoint) bool {
	return x.scheme == y.scheme && x.port == y.port &&
		slices.ContainsFunc(x.addrs, func(a netip.Addr) bool { return slices.Contains(y.addrs, a) })
}
