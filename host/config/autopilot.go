package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/member/autopilot"
)

// UsesConsent reports whether a host without data runs as a candidate: it asks the discovered hosts
// whether a cluster exists, and forms one only with the consent of all founding members. A registry
// chooses the founders itself.
func UsesConsent(c Config) bool {
	source := PeerSourceOf(c)
	sized := c.ClusterSize > 0 || c.Autopilot
	return source.ListsAddresses || (sized && !source.registry)
}

// ListsOwnMembers reports whether autopilot's list of hosts is the cluster's own members, because the source knows
// only the founders.
func ListsOwnMembers(c Config) bool { return c.Autopilot && PeerSourceOf(c).registry }

// RecoveredSize returns the target size of autopilot after a recovery: --cluster-size, or else the number of members in
// a static list, which have formed the cluster.
func RecoveredSize(c Config) int {
	listed, _ := bootstrap.ParseRunningCluster(c.InitialCluster) // other sources have no list
	return cmp.Or(int(c.ClusterSize), min(len(listed), autopilot.MaxSize), 1)
}

// ValidZone matches the values of --zone.
var ValidZone = lazy.Regexp(`^[A-Za-z0-9._/-]{0,63}$`)

func (c Config) validateAutopilot() error {
	const sources = "--discovery, --discovery-dns, --discovery-exec, --discovery-srv, --discovery-token or --initial-cluster"
	source := PeerSourceOf(c)
	findsHosts := source.ListsMembers || source.registry
	listMayBePartial := source.ListsAddresses || (c.Autopilot && c.DiscoverySRV != "")
	mayFormCluster := c.InitialClusterState != ClusterStateExisting && c.JoinTokenFile == ""

	switch {
	case !ValidZone().MatchString(c.Zone):
		return fmt.Errorf("--zone %.80q: use up to 63 letters, digits, dots, slashes, hyphens and underscores, such as eu-west-1a", c.Zone)
	case c.ClusterSize > autopilot.MaxSize:
		return fmt.Errorf("--cluster-size %d is above the maximum of %d; most clusters need 3 or 5 voters", c.ClusterSize, autopilot.MaxSize)
	case c.ClusterSize > 0 && !findsHosts:
		return errors.New("--cluster-size requires " + sources)
	case listMayBePartial && mayFormCluster && c.ClusterSize == 0:
		return fmt.Errorf("--%s requires --cluster-size here, such as 3, so that a host that discovers only itself does not form a cluster alone; to only join a cluster, set --initial-cluster-state existing", source.Flag)
	case !c.Autopilot: // the remaining checks apply only with --autopilot
	case c.ServeAsLearner:
		return errors.New("--serve-as-learner cannot be combined with --autopilot, whose learners are standbys: they serve all requests, and are promoted or removed automatically; unset one of the two flags")
	case !findsHosts:
		return errors.New("--autopilot requires " + sources)
	case !c.BuiltInCA() && c.PeerTLS.effectiveForPeers().TrustedCAFile == "":
		return c.ExplainMissingSecret(errors.New("--autopilot requires mutual TLS between members, so that new hosts can prove their identity: set --cluster-secret-file, or --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"))
	case c.MaxLearners < 1:
		return fmt.Errorf("--autopilot adds hosts as learners, but --max-learners is %d: set it to 1 or more", c.MaxLearners)
	}
	return nil
}

// dnsPeers is the source for --discovery-dns: the addresses of one name.
var dnsPeers = PeerSource{
	Flag:  "discovery-dns",
	value: func(c Config) string { return c.DiscoveryDNS },
	check: Config.checkDiscoveryDNS,
	Open: func(c Config, r *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
		return addressSource(c, r, "discovery-dns", peerlist.DNS(r.LookupPublished, c.DiscoveryDNS)), nil
	},
	DescribesHost: true, ListsMembers: true, ListsAddresses: true,
	domain: func(c Config) string {
		host, _ := peerlist.Split(c.DiscoveryDNS)
		return host
	},
}

func (c Config) checkDiscoveryDNS() error {
	return cmp.Or(peerlist.CheckName(c.DiscoveryDNS, peerlist.PeerPort), c.checkDNSServer())
}

// execPeers is the source for --discovery-exec: the output of a command.
var execPeers = PeerSource{
	Flag:  "discovery-exec",
	value: func(c Config) string { return strings.TrimSpace(c.DiscoveryExec) },
	Open: func(c Config, r *dnssrv.Resolver, _ bool) (bootstrap.Source, error) {
		return addressSource(c, r, "discovery-exec", peerlist.Command(c.DiscoveryExec)), nil
	},
	DescribesHost: true, ListsMembers: true, ListsAddresses: true,
	interval: 5 * time.Second, // cloud APIs have rate limits
}

func addressSource(c Config, r *dnssrv.Resolver, flag string, list peerlist.List) bootstrap.Source {
	scheme := "http"
	if HasCertificate(c.PeerTLS, c.builtInForPeers()) {
		scheme = "https"
	}
	return &peerlist.Source{
		Flag: flag, List: list, Scheme: scheme, Hosts: r.LookupPublished,
		Local:      func() []netip.Addr { return LocalNetwork().Addrs },
		ClientURLs: func(host string) []string { return ClientURLsAt(c, host) },
	}
}

// ClientURLsAt returns the client URLs of a member that is only known by its host. They have the
// scheme and port of --listen-client-urls, if that is set.
func ClientURLsAt(c Config, host string) []string {
	for _, u := range c.ListenClientURLs {
		if !IsSocket(u) && (IsWildcard(u.Hostname()) || u.Hostname() == host) {
			return []string{u.Scheme + "://" + net.JoinHostPort(host, u.Port())}
		}
	}
	if len(c.ListenClientURLs) > 0 {
		return c.ListenClientURLs.Strings()
	}
	return []string{DefaultScheme(c.ClientTLS, c.builtInForClients()) + "://" + net.JoinHostPort(host, defaultClientPort)}
}
