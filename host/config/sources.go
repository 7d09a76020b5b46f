package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/discovery"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
)

// PeerSource is one way to find the initial peers. Its flag chooses it. Each source has a
// row in peerSources.
type PeerSource struct {
	Flag  string
	value func(Config) string // value of the flag, which may be secret; empty: the source is not chosen
	// hint completes the error for an option without the flag.
	hint    string
	options []sourceOption
	check   func(Config) error // checks the flag and its options; nil: nothing to check
	Open    func(c Config, r *dnssrv.Resolver, joining bool) (bootstrap.Source, error)

	// DescribesHost: the source knows this host by its address or its key, and supplies a
	// missing name and missing URLs.
	DescribesHost bool
	// ListsMembers: the source returns all members whenever it is asked. A registry instead
	// registers every host that asks, and a token is valid for one start.
	ListsMembers bool
	// ListsAddresses: the source has only addresses, which come and go with their hosts.
	ListsAddresses bool
	// registry: the initial members register there.
	registry bool
	// domain returns a DNS name that all members share, and that their certificates may contain. May be nil.
	domain   func(Config) string
	interval time.Duration
}

// Interval returns the pause between two lookups of a host that keeps asking.
func (s PeerSource) Interval() time.Duration { return cmp.Or(s.interval, time.Second) }

// sourceOption is a flag for a single source.
type sourceOption struct {
	flag  string
	value func(Config) string
}

// peerSources are all sources. If none is chosen, WithDefaults makes a static list with only
// this member.
var peerSources = []PeerSource{staticPeers, urlPeers, registryPeers, srvPeers, dnsPeers, execPeers, tokenPeers}

// PeerSourceOf returns the chosen source. Its flag is empty if none is chosen.
func PeerSourceOf(c Config) PeerSource {
	for _, s := range peerSources {
		if s.value(c) != "" {
			neverRegisters := s.registry && c.JoinTokenFile != "" // the join token describes the host
			s.DescribesHost = s.DescribesHost || c.findsOwnEntry() || neverRegisters
			return s
		}
	}
	return PeerSource{}
}

// PeerSourceFlags returns the flags of the sources with which a host can form a cluster.
func PeerSourceFlags() (flags []string) {
	for _, s := range peerSources {
		if s.Flag != tokenPeers.Flag {
			flags = append(flags, s.Flag)
		}
	}
	return flags
}

// EmptySettings are present without a value, as after a script has used an unset variable.
type EmptySettings struct {
	// Flags and Placeholders are sources of peers, in settings that choose no source. Flags are on the command line.
	// Placeholders are variables or keys, which etcd's sample files leave empty.
	Flags, Placeholders []string
	// DataDir counts only on the command line, because of those samples. BackupTo counts everywhere.
	DataDir, BackupTo bool
}

// WithEmptySettings returns c with its empty settings, which its fields cannot tell from absent ones.
func WithEmptySettings(c Config, empty EmptySettings) Config {
	c.empty = empty
	return c
}

// EmptySettingsOf returns what WithEmptySettings has set.
func EmptySettingsOf(c Config) EmptySettings { return c.empty }

// RegistersFromHost reports whether a new member may take its name and URLs from its host when it registers. That
// opens its ports to the network, so only the built-in CA may decide who connects.
func RegistersFromHost(c Config) bool {
	return PeerSourceOf(c).registry && c.BuiltInCA() && !c.AdoptCA
}

// SharedDomain returns the domain that all members share, or "" if the source has none. It is
// the name in certificates, so the search list does not complete it: DNS responses would then
// choose the name that is verified.
func SharedDomain(c Config) string {
	if s := PeerSourceOf(c); s.domain != nil {
		return strings.TrimSuffix(s.domain(c), ".")
	}
	return ""
}

func (c Config) validatePeerSource() error {
	if !slices.Contains([]string{ClusterStateNew, ClusterStateExisting, ClusterStateAuto}, c.InitialClusterState) {
		return fmt.Errorf(`--initial-cluster-state %q: use "new" to form a cluster, "existing" to join one, or "auto" to detect which applies`, c.InitialClusterState)
	}
	if c.DiscoveryTimeout <= 0 {
		return fmt.Errorf("--discovery-timeout %s must be positive, such as 5m", c.DiscoveryTimeout)
	}

	var flags, chosen []string
	for _, s := range peerSources {
		flags = append(flags, fmt.Sprintf("%q", s.Flag))
		// With autopilot, the holder of a token needs discovery too, because it may become the leader.
		combinable := s.Flag == tokenPeers.Flag && c.Autopilot
		if v := s.value(c); v != "" && !combinable {
			chosen = append(chosen, fmt.Sprintf("--%s %q", s.Flag, PublicValue(s.Flag, v)))
		}
	}
	if len(chosen) > 1 {
		last := len(flags) - 1
		return fmt.Errorf(`%w. Choose one of %s or %s (given: %s)`,
			ErrPeerSources, strings.Join(flags[:last], ", "), flags[last], strings.Join(chosen, " and "))
	}

	for _, s := range peerSources {
		for _, o := range s.options {
			if v := o.value(c); v != "" && s.value(c) == "" {
				return fmt.Errorf("--%s %q requires --%s: %s", o.flag, v, s.Flag, s.hint)
			}
		}
	}

	switch s := PeerSourceOf(c); {
	case s.check == nil:
		return nil
	case s.registry && !c.hasDatabase(): // a member with data does not use the registry
		return cmp.Or(s.check(c), c.requireNewCluster(s.Flag))
	default:
		return s.check(c)
	}
}

// urlPeers is the source for --discovery: members register at a discovery service.
var urlPeers = PeerSource{
	Flag:     "discovery",
	value:    func(c Config) string { return c.Discovery },
	hint:     "set it to the discovery URL of the new cluster",
	options:  []sourceOption{{"discovery-proxy", func(c Config) string { return c.DiscoveryProxy }}},
	check:    Config.checkDiscoveryURL,
	registry: true,
	Open: func(c Config, r *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
		if err := c.requireNewCluster("discovery"); err != nil {
			return nil, err
		}
		dial := c.Dial
		if dial == nil {
			dial = r.DialContext
		}
		return discovery.NewURL(discovery.URLOptions{Address: c.Discovery, Proxy: c.DiscoveryProxy, Dial: dial})
	},
}

// registryPeers is the source for --discovery-token: members register in a running cluster.
var registryPeers = PeerSource{
	Flag:  "discovery-token",
	value: func(c Config) string { return c.DiscoveryCluster.Token },
	hint:  "set it to the discovery token of the new cluster",
	options: []sourceOption{
		{"discovery-endpoints", func(c Config) string { return strings.Join(c.DiscoveryCluster.Endpoints, ",") }},
	},
	check:    Config.checkDiscoveryToken,
	registry: true,
	Open: func(c Config, _ *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
		if err := c.requireNewCluster("discovery-token"); err != nil {
			return nil, err
		}
		return discovery.NewCluster(c.DiscoveryCluster)
	},
}

func (c Config) checkDiscoveryURL() error {
	_, err := discovery.NewURL(discovery.URLOptions{Address: c.Discovery, Proxy: c.DiscoveryProxy})
	return err
}

func (c Config) checkDiscoveryToken() error {
	_, err := discovery.NewCluster(c.DiscoveryCluster)
	return err
}

// requireNewCluster refuses a registry for a host that joins a running cluster: it has the initial members,
// not the present ones. Autopilot needs only one of them to find the cluster.
func (c Config) requireNewCluster(flag string) error {
	if c.InitialClusterState == ClusterStateExisting && !c.Autopilot {
		return fmt.Errorf("--%s forms a new cluster, but --initial-cluster-state is existing: use the --initial-cluster that \"conclave member add\" prints", flag)
	}
	return nil
}

// srvPeers is the source for --discovery-srv: SRV records.
var srvPeers = PeerSource{
	Flag:  "discovery-srv",
	value: func(c Config) string { return c.DiscoverySRV },
	hint:  "set it to the domain that has the SRV records",
	options: []sourceOption{
		{"discovery-srv-name", func(c Config) string { return c.DiscoverySRVName }},
		{"discovery-srv-server", func(c Config) string {
			if c.DiscoveryDNS != "" { // it uses the server too
				return ""
			}
			return c.DiscoverySRVServer
		}},
	},
	check:         Config.checkDiscoverySRV,
	Open:          srvSource,
	DescribesHost: true,
	ListsMembers:  true,
	domain:        func(c Config) string { return c.DiscoverySRV },
}

func (c Config) checkDiscoverySRV() error {
	if strings.ContainsAny(c.DiscoverySRV, ":/ ,") {
		return fmt.Errorf("--discovery-srv %q is not a domain name: specify only the domain, such as example.com", c.DiscoverySRV)
	}
	return c.checkDNSServer()
}

func (c Config) checkDNSServer() error {
	if s := c.DiscoverySRVServer; s != "" {
		if host, port, err := net.SplitHostPort(s); err != nil || host == "" || port == "" {
			return fmt.Errorf("--discovery-srv-server %q is not host:port: specify the DNS server's address and port, such as 10.0.0.2:53", s)
		}
	}
	return nil
}

func srvSource(c Config, r *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
	return &dnssrv.Source{
		Resolver:     r,
		Domain:       c.DiscoverySRV,
		Name:         c.DiscoverySRVName,
		Secure:       HasCertificate(c.PeerTLS, c.builtInForPeers()),
		ClientSecure: HasCertificate(c.ClientTLS, c.builtInForClients()),
	}, nil
}

// tokenPeers are the members in a join token.
var tokenPeers = PeerSource{
	Flag:          "join-token-file",
	value:         func(c Config) string { return c.JoinTokenFile },
	Open:          tokenSource,
	DescribesHost: true,
}

// tokenSource is never queried, because package join uses the token before it would ask a source.
func tokenSource(c Config, _ *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
	return nil, fmt.Errorf("--join-token-file %q applies only to the first start of a member: use an empty --data-dir", c.JoinTokenFile)
}
