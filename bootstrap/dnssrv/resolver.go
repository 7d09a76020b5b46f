package dnssrv

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxCNAMEChain is how many CNAMEs are followed for one name.
	maxCNAMEChain = 8
	// maxServerAddrs bounds the addresses of the host of --discovery-srv-server.
	maxServerAddrs = 8
)

// ResolverOptions select the DNS servers. The zero value uses this machine's own configuration.
type ResolverOptions struct {
	// Server is the value of --discovery-srv-server: host:port, or a host for port 53. If it is
	// set, only this server is asked, and names are looked up as they are, without the search
	// list.
	Server string
	// ConfFile and HostsFile are read instead of /etc/resolv.conf and
	// /etc/hosts.
	ConfFile, HostsFile string
}

// Resolver sends DNS queries. All methods are safe for concurrent use. It does not cache
// answers, because bootstrap needs current ones, and dials are rare.
type Resolver struct {
	server   string // explicit server, host:port; empty for the system's
	conf     *watchedFile[*resolvConf]
	hosts    *watchedFile[hostsFile]
	rotation atomic.Uint32 // selects the first server, with the option rotate
	health   *serverHealth
	searches *slowSearches
	exchange *exchangeFunc // replaced by tests in fake time; a pointer keeps Resolver comparable
}

// NewResolver makes a Resolver. It fails on a malformed Server only; files are
// read when first needed, and again when they change.
func NewResolver(opts ResolverOptions) (*Resolver, error) {
	opts.ConfFile = cmp.Or(opts.ConfFile, "/etc/resolv.conf")
	opts.HostsFile = cmp.Or(opts.HostsFile, "/etc/hosts")
	r := &Resolver{
		conf:     &watchedFile[*resolvConf]{path: opts.ConfFile, parse: parseConf},
		hosts:    &watchedFile[hostsFile]{path: opts.HostsFile, parse: parseHosts},
		health:   new(serverHealth),
		searches: newSlowSearches(),
		exchange: new(exchangeFunc(exchange)),
	}
	if opts.Server != "" {
		server, err := parseServer(opts.Server)
		if err != nil {
			return nil, fmt.Errorf("--discovery-srv-server %q: %w; use host:port", opts.Server, err)
		}
		r.server = server
	}
	return r, nil
}

func parseServer(text string) (string, error) {
	if addr, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return net.JoinHostPort(addr.String(), "53"), nil
	}

	if !strings.Contains(text, ":") {
		text += ":53"
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return "", fmt.Errorf("not an address")
	}

	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("port is not between 1 and 65535")
	}
	if _, err := netip.ParseAddr(host); err != nil {
		if host, err = hostName(host); err != nil {
			return "", fmt.Errorf("host is not a name or an address")
		}
	}
	return net.JoinHostPort(host, port), nil
}

// policy says which servers to query, and with which timeouts.
type policy struct {
	servers  []string
	timeout  time.Duration // for one server's answer
	attempts int           // rounds over all servers
	conf     *resolvConf
	// strict is for discovery, where a failure must not change the answer. It ends the search list,
	// as in Resolver.search. AAAA records do not replace A records that are unknown, because a
	// member would take its IPv6 address permanently.
	strict   bool
	health   *serverHealth
	exchange exchangeFunc
}

func (r *Resolver) policy(ctx context.Context) (policy, error) {
	conf, err := r.conf.get()
	if err != nil {
		return policy{}, fmt.Errorf("read resolver configuration: %w", err)
	}

	p := policy{
		servers:  conf.servers,
		timeout:  conf.timeout,
		attempts: conf.attempts,
		conf:     conf,
		health:   r.health,
		exchange: *r.exchange,
	}
	if r.server == "" {
		if conf.rotate {
			first := int(r.rotation.Add(1)) % len(conf.servers)
			p.servers = slices.Concat(conf.servers[first:], conf.servers[:first])
		}
		return p, nil
	}

	p.conf = &resolvConf{ndots: 1, tcp: conf.tcp}
	p.servers = []string{r.server}
	host, port, _ := net.SplitHostPort(r.server)
	if _, err := netip.ParseAddr(host); err == nil {
		return p, nil
	}

	// The explicit server is a host name, which the system's DNS servers must resolve.
	system := &Resolver{conf: r.conf, hosts: r.hosts, health: r.health, searches: r.searches, exchange: r.exchange}
	addrs, err := system.LookupHost(ctx, host)
	if err != nil {
		return policy{}, &LookupError{Name: host, Err: ErrUnavailable,
			Reason: fmt.Sprintf("the host of --discovery-srv-server %s does not resolve: %s", r.server, reason(err))}
	}

	p.servers = nil
	for _, addr := range addrs[:min(len(addrs), maxServerAddrs)] {
		p.servers = append(p.servers, net.JoinHostPort(addr.String(), port))
	}
	return p, nil
}

// query tries all servers, for up to p.attempts rounds. It returns the first usable response, and its server.
func (p policy) query(ctx context.Context, name string, qtype uint16) (*dns.Msg, string, error) {
	failed := make(map[string]queryResult, len(p.servers)) // the last failure of each server
	for range p.attempts {
		if result := p.round(ctx, name, qtype, failed); result.reply != nil {
			return result.reply, result.server, nil
		}

		if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
			<-ctx.Done() // a socket may notice the deadline first
		}
		if ctx.Err() != nil {
			cause := fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
			return nil, "", &LookupError{Name: normalizeName(name), Reason: p.describeFailures(failed), Err: cause}
		}
	}

	declined := !slices.ContainsFunc(p.servers, func(server string) bool { return !failed[server].declined })
	return nil, "", &LookupError{Name: normalizeName(name), Reason: p.describeFailures(failed), Err: ErrUnavailable, declined: declined}
}

// noResponseError returns the error for a lookup that is still in progress when its caller gives up.
func (r *Resolver) noResponseError(host string) error {
	servers := r.server
	if conf, err := r.conf.get(); err == nil && servers == "" {
		servers = strings.Join(conf.servers, " or ")
	}
	return &LookupError{Name: normalizeName(host), Reason: "DNS server " + servers + ": " + timedOut, Err: ErrUnavailable}
}

func (p policy) describeFailures(failed map[string]queryResult) string {
	var parts []string
	for _, server := range p.servers {
		if fault := failed[server].failure; fault != "" {
			parts = append(parts, fmt.Sprintf("DNS server %s: %s", server, fault))
		}
	}
	return strings.Join(parts, ", ")
}

// records asks for the records of one type, following CNAMEs, and returns
// those and no others. It returns ErrNotFound when there are none.
func (p policy) records(ctx context.Context, name string, qtype uint16) ([]dns.RR, error) {
	owner := dns.Fqdn(name)
	for hops := 0; hops <= maxCNAMEChain; {
		reply, server, err := p.query(ctx, owner, qtype)
		if err != nil {
			return nil, err
		}

		found, target, aliases := followCNAMEs(reply.Answer, owner, qtype)
		if len(found) > 0 {
			return found, nil
		}
		if aliases == 0 || reply.Rcode == dns.RcodeNameError {
			return nil, notFound(name, target, qtype, reply.Rcode, server+p.health.timeoutNote(p.servers))
		}

		// The response ends at a CNAME without the target's records, so query the target.
		owner = target
		hops += aliases
	}

	return nil, &LookupError{Name: normalizeName(name), Err: ErrUnavailable,
		Reason: fmt.Sprintf("more than %d aliases (CNAME) in a row; the records may form a loop", maxCNAMEChain)}
}

func notFound(name, target string, qtype uint16, rcode int, server string) error {
	problem := "no " + dns.TypeToString[qtype] + " record"
	if rcode == dns.RcodeNameError {
		problem = "no such name (NXDOMAIN)"
	}
	if normalizeName(target) != normalizeName(name) {
		problem = "alias of " + normalizeName(target) + ": " + problem
	}
	return &LookupError{Name: normalizeName(name), Reason: fmt.Sprintf("%s, according to DNS server %s", problem, server), Err: ErrNotFound}
}

// followCNAMEs walks the CNAMEs of an answer from owner on and returns the records
// of the wanted type at the end, where the walk ended, and after how many
// aliases. Records of other names are not looked at.
func followCNAMEs(answer []dns.RR, owner string, qtype uint16) (found []dns.RR, end string, hops int) {
	for hops = 0; hops <= maxCNAMEChain; hops++ {
		var alias string
		for _, rr := range answer {
			h := rr.Header()
			if h.Class != dns.ClassINET || !strings.EqualFold(h.Name, owner) {
				continue
			}
			if h.Rrtype == qtype {
				found = append(found, rr)
			} else if cname, ok := rr.(*dns.CNAME); ok {
				alias = cname.Target
			}
		}

		if len(found) > 0 || alias == "" {
			return found, owner, hops
		}
		owner = alias
	}
	return nil, owner, hops
}
