package host

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// A port without a listen flag follows from its advertised URLs. But a plaintext port opens beyond loopback only if the
// operator has named it: by the listen flag, by an SRV record of this host, or by the peer URL. An advertised client
// URL is not enough, because it may be that of a proxy that checks the clients.

// unnamedPort is the code of the refusal to open any other plaintext port.
const unnamedPort problem.Code = "unnamed-port"

// CheckPorts refuses a plan with which Identify would fail later, after the host has begun to form or join a cluster.
func (h *Host) CheckPorts(ctx context.Context, plan bootstrap.Plan) error {
	if err := h.checkPeerPort(plan); err != nil {
		return err
	}
	_, _, err := h.deriveListenURLs(ctx, plan)
	return err
}

// fillURLs sets the URLs to listen on if they are not set.
func (h *Host) fillURLs(ctx context.Context) error {
	peers, clients, err := h.deriveListenURLs(ctx, h.ID.Plan())
	if err != nil {
		return err
	}

	if len(h.Config.ListenPeerURLs) == 0 {
		h.Config.ListenPeerURLs = peers
	}
	if len(h.Config.ListenClientURLs) == 0 {
		h.Config.ListenClientURLs = clients
	}
	h.logReachability()
	return nil
}

// deriveListenURLs returns the listen URLs that follow from a plan's own URLs, for the ports without a listen flag.
//
// It refuses a plaintext port that nobody has named. Listening on localhost instead would let a rolling restart
// succeed until the last member cuts off all clients. For the same reason, it refuses etcd's default of localhost for a
// peer port that other members need: each connection works while one of its two ends can be dialed.
//
// A first start is refused too, although some serve clients only on localhost, so that the member does not fail at its
// first restart.
func (h *Host) deriveListenURLs(ctx context.Context, plan bootstrap.Plan) (peers, clients config.URLs, err error) {
	c := h.UserConfig
	var unnamed []derivedPort

	if len(c.ListenPeerURLs) == 0 {
		advertised, err := config.ParseURLs(strings.Join(plan.PeerURLs, ","))
		if err != nil {
			return nil, nil, fmt.Errorf("--initial-advertise-peer-urls: %w", err)
		}
		network := config.LocalNetwork()
		peers = config.PeerListenURLs(c, advertised, network)

		onlyAddressKnown := config.PeerSourceOf(c).ListsAddresses && len(h.Config.AdvertisePeerURLs) == 0
		opensUnnamed := onlyAddressKnown && slices.ContainsFunc(peers, config.IsExposed)
		cutsOffPeers := keptLocal(advertised, peers) && h.hasPeers(plan)
		if opensUnnamed || cutsOffPeers {
			unnamed = append(unnamed, derivedPort{
				name: "peer", advertised: advertised,
				open:  config.PeerListenURLs(config.Config{}, advertised, network),
				local: config.PeerListenURLs(config.AsEtcd(c), advertised, network),
			})
		}
	}

	if len(c.ListenClientURLs) == 0 {
		advertised, err := config.ParseURLs(strings.Join(plan.ClientURLs, ","))
		if err != nil {
			return nil, nil, fmt.Errorf("--advertise-client-urls: %w", err)
		}
		clients = config.ClientListenURLs(c, advertised)

		if published, err := h.publishesPorts(ctx, plan.PeerURLs, clients); !published {
			unnamed = append(unnamed, derivedPort{
				name: "client", advertised: advertised, open: clients, local: config.ClientListenURLs(config.AsEtcd(c), advertised),
				needsAdvertiseFlag: len(c.AdvertiseClientURLs) == 0 && !config.PeerSourceOf(c).DescribesHost, lookupErr: err,
			})
		}
	}

	if len(unnamed) > 0 {
		return nil, nil, unnamedPortProblem(unnamed)
	}
	return peers, clients, nil
}

// keptLocal reports whether a plaintext URL beyond loopback has no such listener, as by etcd's default.
func keptLocal(advertised, listeners config.URLs) bool {
	return slices.ContainsFunc(advertised, config.IsExposed) && !slices.ContainsFunc(listeners, config.IsExposed)
}

// hasPeers reports whether other members must reach this one. The plan has only the initial members, so the database
// decides if it is readable.
func (h *Host) hasPeers(plan bootstrap.Plan) bool {
	if id := h.Recorded(); id.Started {
		if db := h.Dir.Database(id); db.Known {
			return db.Members > 1
		}
	}

	awaitsHosts := config.UsesConsent(h.Config) && h.Config.ClusterSize != 1
	return len(plan.Members) > 1 || awaitsHosts
}

// publishesPorts reports whether this host has, or has had, a plaintext SRV record for each of the client listeners
// that other hosts can reach in plaintext. It adds the ports to the identity. The error says why DNS has no answer.
func (h *Host) publishesPorts(ctx context.Context, peerURLs []string, listeners config.URLs) (bool, error) {
	isUnpublished := func(u url.URL) bool { return config.IsExposed(u) && !slices.Contains(h.ID.PublishedPorts, u.Port()) }
	if !slices.ContainsFunc(listeners, isUnpublished) {
		return true, nil
	}
	if h.Config.DiscoverySRV == "" {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	found, err := dnssrv.ClientEndpoints(ctx, h.Resolver, h.Config.DiscoverySRV, h.Config.DiscoverySRVName)
	if errors.Is(err, dnssrv.ErrUnavailable) {
		return false, err
	}

	var ports []string
	for _, record := range h.ownRecords(ctx, found.Plain, peerURLs, listeners) {
		ports = append(ports, record.Port())
	}
	slices.Sort(ports)
	h.ID.PublishedPorts = slices.Compact(ports)
	return !slices.ContainsFunc(listeners, isUnpublished), nil
}

// A derivedPort is the peer or client port of a member without a listen flag for it.
type derivedPort struct {
	name       string
	advertised config.URLs
	// open are the listen URLs that follow from advertised, and local those that etcd would use.
	open, local config.URLs
	// needsAdvertiseFlag: the listen flag is valid only together with --advertise-client-urls.
	needsAdvertiseFlag bool
	lookupErr          error // why its SRV records are unknown
}

// flags returns the flags that make the port listen on some URLs.
func (p derivedPort) flags(listen config.URLs) string {
	urls := strings.ReplaceAll(listen.String(), "://:", "://0.0.0.0:") // the flag requires a host
	flags := fmt.Sprintf("--listen-%s-urls %s", p.name, urls)
	if p.needsAdvertiseFlag {
		flags += " --advertise-client-urls " + p.advertised.String()
	}
	return flags
}

func unnamedPortProblem(ports []derivedPort) error {
	var described, local, open []string
	for _, p := range ports {
		text := fmt.Sprintf("the %s URL %s is plaintext, and --listen-%[1]s-urls is not set", p.name, p.advertised)
		if p.lookupErr != nil {
			text += fmt.Sprintf(" (cannot check for an SRV record of this port: %v)", p.lookupErr)
		}
		described = append(described, text)
		local = append(local, p.flags(p.local))
		open = append(open, p.flags(p.open))
	}

	return problem.New(unnamedPort, "cannot choose where to listen: %s", strings.Join(described, "; ")).With(
		problem.Do("to accept connections only from this host, so that other hosts need a proxy on it, set %s", strings.Join(local, " ")),
		problem.Do("to accept them from everybody on the network, without TLS, set %s", strings.Join(open, " ")),
	)
}

// logReachability logs the peer listen URLs if only the advertised ones are set. It warns if the
// member listens on the network, but advertises only a local address.
func (h *Host) logReachability() {
	if len(h.UserConfig.ListenPeerURLs) == 0 && len(h.UserConfig.AdvertisePeerURLs) > 0 {
		clientHint := "set --listen-client-urls and --advertise-client-urls to serve clients on other hosts"
		if len(h.UserConfig.ListenClientURLs) > 0 {
			clientHint = "clients are served on --listen-client-urls"
		}

		origin := "derived the peer listen URLs from --initial-advertise-peer-urls"
		if keptLocal(h.UserConfig.AdvertisePeerURLs, h.Config.ListenPeerURLs) {
			origin = "listening for plaintext peers only on localhost, like etcd; set --listen-peer-urls before you add a member"
		}
		h.Log.Info().Strs("listen-peer-urls", h.Config.ListenPeerURLs.Strings()).Msg(origin + "; " + clientHint)
	}
	if config.OnlyLocal(h.ID.PeerURLs) && !slices.ContainsFunc(h.Config.ListenPeerURLs, config.IsLocal) {
		h.Log.Warn().Strs("peer-urls", h.ID.PeerURLs).
			Msg("members on other hosts cannot reach this member, because it advertises a local address; set --initial-advertise-peer-urls before you add any")
	}
}
