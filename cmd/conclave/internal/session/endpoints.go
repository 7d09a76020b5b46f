package session

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/client/contexts"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// clientPort is the port of a --discovery-dns that has none.
const clientPort = "2379"

// findEndpoints sets the endpoints from --discovery-srv or --discovery-dns, or else from --endpoints.
// Discovered hosts are dialed through the same resolver, so that --discovery-srv-server also resolves them.
func (s *Session) findEndpoints() error {
	domain := s.Settings.DiscoverySRV
	server := s.Settings.DiscoverySRVServer
	if domain != "" && s.Settings.DiscoveryDNS != "" {
		return exit.Failf(exit.BadArgs, "--discovery-srv and --discovery-dns are both set, by flags or variables: use only one")
	}

	if !s.Settings.UsesDNS() {
		if server != "" {
			return exit.Failf(exit.BadArgs, "--discovery-srv-server %q requires --discovery-srv or --discovery-dns: specify the name to look up", server)
		}
		if slices.Contains(s.Settings.Endpoints, "") {
			return exit.Failf(exit.BadArgs, "--endpoints contains an empty endpoint: use host:port, as in 127.0.0.1:2379")
		}
		s.Endpoints = slices.Clone(s.Settings.Endpoints)
		s.useLocalAdmin()
		return nil
	}

	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: server})
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}
	ctx, cancel := s.Timeout()
	defer cancel()
	if domain == "" {
		return s.findAddresses(ctx, resolver)
	}

	found, err := dnssrv.ClientEndpoints(ctx, resolver, domain, s.Settings.DiscoverySRVName)
	if err != nil {
		return err
	}
	s.Endpoints = found.TLS
	s.Dialer = resolver.DialContext
	if len(s.Endpoints) > 0 {
		// TLS and plaintext records are never mixed: one forged plaintext record would allow
		// eavesdropping.
		return nil
	}

	// Certificate flags imply TLS. With etcdctl's default, a DNS response could downgrade the
	// connection to plaintext.
	plaintextAllowed := !s.hasCertificates() || s.CLI.IsSet("insecure-discovery")
	if s.CLI.Bool("insecure-discovery") && plaintextAllowed {
		s.Endpoints = found.Plain
		return nil
	}

	for _, ep := range found.Plain {
		fmt.Fprintf(s.CLI.App.ErrWriter, "ignoring discovered insecure endpoint %q\n", ep)
	}
	return fmt.Errorf("--discovery-srv %s has only endpoints without TLS: publish _etcd-client-ssl._tcp.%s, or allow them with --insecure-discovery=true", domain, domain)
}

func (s *Session) hasCertificates() bool {
	return s.TLS.Cacert != "" || s.TLS.Cert != "" || s.TLS.Key != ""
}

// findAddresses makes an endpoint of each address of --discovery-dns. The flags decide whether they
// use TLS, so a DNS response cannot turn it off.
func (s *Session) findAddresses(ctx context.Context, resolver *dnssrv.Resolver) error {
	name := s.Settings.DiscoveryDNS
	if err := peerlist.CheckName(name, clientPort); err != nil {
		return exit.With(exit.BadArgs, err)
	}

	host, port := peerlist.Split(name)
	list, err := peerlist.DNS(resolver.LookupPublished, net.JoinHostPort(host, cmp.Or(port, clientPort)))(ctx)
	if err != nil {
		return fmt.Errorf("--discovery-dns %s: %w", name, err)
	}

	scheme := "http://"
	wantsTLS := s.hasCertificates() || !s.TLS.InsecureTransport || s.TLS.InsecureSkipVerify
	if wantsTLS || !s.CLI.Bool("insecure-discovery") {
		scheme = "https://"
	}
	for _, address := range peerlist.WithoutUnreachableFamily(ctx, list) {
		s.Endpoints = append(s.Endpoints, scheme+address)
	}
	s.Dialer = resolver.DialContext
	return nil
}

// dnsNameTimeout bounds each step of PreferDNS, whose result is optional.
const dnsNameTimeout = 2 * time.Second

// PreferDNS replaces the endpoints of a new context by the cluster's DNS name, which outlasts its hosts. It does so only if
// the name resolves to one of those endpoints on this host. known is the discovery of a member; without it, the
// cluster is queried.
func PreferDNS(c *cli.Context, saved contexts.Context, known config.Discovery) contexts.Context {
	firstURL, err := url.Parse(saved.Endpoints[0])
	if err != nil {
		return saved
	}

	s := &Session{CLI: c, Options: client.Options{
		Endpoints: saved.Endpoints, TLS: clientv3.SecureConfig{Cacert: saved.CACert, Cert: saved.Cert, Key: saved.Key}, CommandTimeout: dnsNameTimeout,
	}}

	var name, domain string
	if known.Flag == "discovery-srv" || known.Flag == "discovery-dns" {
		name, _ = peerlist.Split(known.Value)
	} else if !c.IsSet("data-dir") {
		_ = s.WithClient(func(ctx context.Context, _ *Session, cl *clientv3.Client) error { // without a name, the endpoints stay
			overview, err := conclavepb.NewOverviewClient(cl.ActiveConnection()).Show(ctx, &conclavepb.OverviewRequest{}, client.WaitForReady)
			name = overview.GetClusterName()
			return err
		})
	}
	if net.ParseIP(firstURL.Hostname()) == nil { // a cluster with its own token reports that as its name
		_, domain, _ = strings.Cut(firstURL.Hostname(), ".")
	}

	candidates := []contexts.Context{{DiscoverySRV: name, DiscoverySRVName: known.SRVName}, {DiscoverySRV: domain}}
	if name != "" {
		candidates = append(candidates, contexts.Context{DiscoveryDNS: net.JoinHostPort(name, cmp.Or(firstURL.Port(), clientPort))})
	}

	for _, candidate := range candidates {
		candidate.DiscoverySRVServer = cmp.Or(c.String("discovery-srv-server"), known.Server)
		s.Settings = candidate
		s.Endpoints = nil
		if !candidate.UsesDNS() || s.findEndpoints() != nil {
			continue
		}

		// After an adoption, the records may still be those of the old clients.
		downgrades := firstURL.Scheme == "https" &&
			slices.ContainsFunc(s.Endpoints, func(u string) bool { return strings.HasPrefix(u, "http://") })
		if !downgrades && saved.Overlaps(contexts.Context{Endpoints: s.Endpoints}) {
			candidate.Name = saved.Name
			candidate.CACert = saved.CACert
			candidate.Cert = saved.Cert
			candidate.Key = saved.Key
			return candidate
		}
	}
	return saved
}
