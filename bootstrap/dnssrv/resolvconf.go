package dnssrv

import (
	"bufio"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxServers bounds the servers taken from resolv.conf; it is libc's (MAXNS).
	maxServers = 3
	// maxSearch bounds the search list; today's libc takes any number.
	maxSearch = 16
)

// resolvConf has the settings of resolv.conf(5).
type resolvConf struct {
	servers  []string // host:port
	search   []string // domains
	ndots    int
	timeout  time.Duration
	attempts int
	rotate   bool // begin with another server each time
	tcp      bool // never ask over UDP
}

// parseConf reads a resolv.conf as this process is to use it.
func parseConf(r io.Reader) (*resolvConf, error) {
	host, _ := os.Hostname() // without it there is no domain
	return readConf(r, host, os.Getenv)
}

// readConf reads a resolv.conf by libc's rules. The default search list is the domain of the
// host's own name, and the default server is the local machine. LOCALDOMAIN and RES_OPTIONS in
// the environment add to the file. It honours the options that affect queries sent here.
// trust-ad is not one of them, because nothing here relies on DNSSEC.
func readConf(r io.Reader, hostname string, getenv func(string) string) (*resolvConf, error) {
	c := &resolvConf{ndots: 1, timeout: 5 * time.Second, attempts: 2}
	_, domain, _ := strings.Cut(hostname, ".")
	c.setSearch([]string{domain})

	lines := bufio.NewScanner(r)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		if i := slices.IndexFunc(words, isComment); i >= 0 {
			words = words[:i]
		}
		if len(words) < 2 {
			continue // a blank line, or a keyword without a value
		}

		switch words[0] {
		case "nameserver":
			if _, err := netip.ParseAddr(words[1]); err == nil && len(c.servers) < maxServers {
				c.servers = append(c.servers, net.JoinHostPort(words[1], "53"))
			}
		case "domain":
			c.setSearch(words[1:2])
		case "search":
			c.setSearch(words[1:])
		case "options":
			c.setOptions(words[1:])
		}
	}

	if len(c.servers) == 0 {
		c.servers = []string{"127.0.0.1:53", "[::1]:53"}
	}
	if domains := strings.Fields(getenv("LOCALDOMAIN")); len(domains) > 0 {
		c.setSearch(domains)
	}
	c.setOptions(strings.Fields(getenv("RES_OPTIONS")))
	return c, lines.Err()
}

func isComment(word string) bool { return word[0] == '#' || word[0] == ';' }

// setSearch replaces the search list. The root (".") adds nothing to a name, which is
// tried as it stands anyway.
func (c *resolvConf) setSearch(domains []string) {
	c.search = nil
	for _, d := range domains {
		if d = strings.Trim(d, "."); d != "" && len(c.search) < maxSearch {
			c.search = append(c.search, d)
		}
	}
}

// setOptions applies the words of an "options" line. It clamps numbers to libc's limits.
func (c *resolvConf) setOptions(options []string) {
	for _, o := range options {
		name, value, _ := strings.Cut(o, ":")
		n, err := strconv.Atoi(value)
		switch {
		case name == "rotate":
			c.rotate = true
		case name == "use-vc":
			c.tcp = true
		case err != nil: // the remaining options require a number
		case name == "ndots":
			c.ndots = min(max(n, 0), 15)
		case name == "timeout":
			c.timeout = time.Duration(min(max(n, 1), 30)) * time.Second
		case name == "attempts":
			c.attempts = min(max(n, 1), 5)
		}
	}
}

// names lists the absolute names to try for host, in libc's order: with fewer dots
// than ndots the search list comes first. A final dot makes a name absolute.
func (c *resolvConf) names(host string) []string {
	if dns.IsFqdn(host) {
		return []string{host}
	}
	var names []string
	for _, domain := range c.search {
		names = append(names, dns.Fqdn(host+"."+domain))
	}
	if strings.Count(host, ".") >= c.ndots {
		return append([]string{dns.Fqdn(host)}, names...)
	}
	return append(names, dns.Fqdn(host))
}
