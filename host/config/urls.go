package config

import (
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
)

// URLs is a list of URLs at which a member listens, or is reached. It is sorted and has no
// duplicates, as in etcd, which derives member IDs from the sorted list.
type URLs []url.URL

// ParseURLs reads a comma-separated list of URLs. They have the form scheme://host:port with
// scheme http or https, or name socket files as in etcd: unix:///a/b is /a/b, and unix://c:1 is
// the file c:1 in the working directory. unixs is the same with TLS. An empty string is an
// empty list. Errors name the URL and what to write instead, but not the flag.
func ParseURLs(list string) (URLs, error) {
	if strings.TrimSpace(list) == "" {
		return nil, nil
	}

	var urls URLs
	for s := range strings.SplitSeq(list, ",") {
		if s = strings.TrimSpace(s); s == "" {
			continue // one comma too many
		}
		u, err := parseURL(s)
		if err != nil {
			return nil, err
		}
		urls = append(urls, u)
	}
	if len(urls) == 0 {
		return nil, fmt.Errorf("%q contains no URL", list)
	}

	slices.SortFunc(urls, func(a, b url.URL) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(urls), nil
}

// MustParseURLs is ParseURLs for lists in source code. It panics if a list is malformed.
func MustParseURLs(list string) URLs {
	urls, err := ParseURLs(list)
	if err != nil {
		panic(err)
	}
	return urls
}

func parseURL(s string) (url.URL, error) {
	u, err := url.Parse(s)
	if err == nil && IsSocket(*u) && u.OmitHost { // unix:/a is unix:///a
		u.OmitHost = false
		s = u.String()
	}
	if err == nil { // clients parse the printed form, in which an IPv6 zone may be invalid
		_, err = url.Parse(u.String())
	}
	s = bootstrap.HideUsers(s)
	if err != nil || u.Scheme == "" || !strings.Contains(s, "://") {
		return url.URL{}, fmt.Errorf("%q is not a URL: %s", s, bootstrap.URLAdvice(s))
	}

	switch u.Scheme {
	case "http", "https":
	case "unix", "unixs":
		return socketURL(*u, s)
	default:
		return url.URL{}, fmt.Errorf("URL scheme must be http, https, unix, or unixs: %q", s)
	}

	host, port, err := net.SplitHostPort(u.Host)
	if err != nil || port == "" {
		return url.URL{}, fmt.Errorf(`URL address does not have the form "host:port": %q; add the port, as in %s://%s:2379 for clients or :2380 for peers`,
			s, u.Scheme, strings.TrimSuffix(u.Host, ":"))
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return url.URL{}, fmt.Errorf("URL %q: port %q is not a number from 0 to 65535", s, port)
	}
	if strings.ContainsAny(host, " \t") {
		return url.URL{}, fmt.Errorf("URL %q: the host must not contain spaces", s)
	}
	if u.Path != "" || hasQueryOrUser(*u) {
		return url.URL{}, fmt.Errorf("URL must not contain a path, a query or a user: %q; use %s://%s", s, u.Scheme, u.Host)
	}
	return *u, nil
}

// maxSocketPath is the maximum length of a socket file's name, in bytes. Linux allows 107,
// other systems less.
const maxSocketPath = 103

func socketURL(u url.URL, text string) (url.URL, error) {
	switch path := SocketPath(u); {
	case hasQueryOrUser(u) || u.Opaque != "":
		return url.URL{}, fmt.Errorf("URL must not contain a query or a user: %q; use %s:///path/to/socket", text, u.Scheme)
	case strings.Trim(path, "/") == "" || strings.HasSuffix(path, "/"):
		return url.URL{}, fmt.Errorf("URL %q has no socket path; use %s:///path/to/socket", text, u.Scheme)
	case len(path) > maxSocketPath:
		return url.URL{}, fmt.Errorf("URL %q: a socket path must be at most %d bytes long, got %d", text, maxSocketPath, len(path))
	}
	return u, nil
}

// IsSocket reports whether a URL names a socket file.
func IsSocket(u url.URL) bool { return u.Scheme == "unix" || u.Scheme == "unixs" }

func hasQueryOrUser(u url.URL) bool { return u.RawQuery != "" || u.Fragment != "" || u.User != nil }

// SocketPath returns the name of the socket file in a URL.
func SocketPath(u url.URL) string { return u.Host + u.Path }

// Strings returns the URLs as text, in order.
func (u URLs) Strings() []string {
	out := make([]string, len(u))
	for i := range u {
		out[i] = u[i].String()
	}
	return out
}

// String returns the list as a flag value.
func (u URLs) String() string { return strings.Join(u.Strings(), ",") }

// localhostURLs returns the list with one URL at which etcd listens by default.
func localhostURLs(scheme, port string) URLs {
	return URLs{{Scheme: scheme, Host: net.JoinHostPort("localhost", port)}}
}

// clusterEntries returns the list in the format of --initial-cluster.
func (u URLs) clusterEntries(name string) string {
	parts := make([]string, len(u))
	for i := range u {
		parts[i] = name + "=" + u[i].String()
	}
	return strings.Join(parts, ",")
}

// checkBind refuses hosts to which no socket can be bound: names other than localhost.
func (u URLs) checkBind(flag string) error {
	for _, v := range u {
		if _, err := netip.ParseAddr(v.Hostname()); err != nil && v.Hostname() != "localhost" && !IsSocket(v) {
			return fmt.Errorf("--%s: expected IP in URL for binding (%s); use an address of this host, 0.0.0.0 for all of them, or localhost", flag, v.String())
		}
	}
	return nil
}

// checkHost refuses URLs without a host, which nobody could dial.
func (u URLs) checkHost(flag string) error {
	for _, v := range u {
		if v.Hostname() == "" && !IsSocket(v) {
			return fmt.Errorf(`--%s %q must be "host:port" (unexpected empty host (%s)); specify the name or address at which this member is reachable`, flag, u, v.String())
		}
	}
	return nil
}

// IsSecure reports whether a URL requires TLS.
func IsSecure(u string) bool {
	return strings.HasPrefix(u, "https://") || strings.HasPrefix(u, "unixs://")
}

// FirstSecure returns the first URL that requires TLS.
func FirstSecure(u URLs) (url.URL, bool) { return u.withScheme("https", "unixs") }

// FirstPlain returns the first URL that does not require TLS.
func FirstPlain(u URLs) (url.URL, bool) { return u.withScheme("http", "unix") }

// allPlain reports whether there are URLs, and none is encrypted.
func (u URLs) allPlain() bool { return len(u) > 0 && !slices.ContainsFunc(u.Strings(), IsSecure) }

// withScheme returns the first URL of the first scheme that has any.
func (u URLs) withScheme(schemes ...string) (url.URL, bool) {
	for _, scheme := range schemes {
		if i := slices.IndexFunc(u, func(v url.URL) bool { return v.Scheme == scheme }); i >= 0 {
			return u[i], true
		}
	}
	return url.URL{}, false
}

// A Listener is a flag with URLs to listen on.
type Listener struct {
	Flag string // without dashes
	URLs URLs
}

// Listeners returns all flags with URLs to listen on.
func Listeners(c Config) []Listener {
	return []Listener{
		{"listen-peer-urls", c.ListenPeerURLs}, {"listen-client-urls", c.ListenClientURLs},
		{"listen-client-http-urls", c.ListenClientHTTPURLs}, {"listen-metrics-urls", c.ListenMetricsURLs},
		{"listen-discovery-urls", c.ListenDiscoveryURLs}, {"listen-console-urls", c.ListenConsoleURLs},
	}
}

// AllSecure reports whether a member with these peer URLs uses TLS to the others.
func AllSecure(urls []string) bool {
	return !slices.ContainsFunc(urls, func(u string) bool { return !IsSecure(u) })
}

// OnlyLocal reports whether all URLs can be reached only from this host.
func OnlyLocal(urls []string) bool {
	parsed, err := ParseURLs(strings.Join(urls, ","))
	return err == nil && !slices.ContainsFunc(parsed, func(v url.URL) bool { return !IsLocal(v) })
}

// IsLocal reports whether a URL can be reached only from this host.
func IsLocal(v url.URL) bool {
	ip, err := netip.ParseAddr(v.Hostname())
	loopbackIP := err == nil && ip.IsLoopback()
	return v.Hostname() == "localhost" || loopbackIP || IsSocket(v)
}

// IsExposed reports whether other hosts can reach a URL in plaintext.
func IsExposed(v url.URL) bool { return v.Scheme == "http" && !IsLocal(v) }
