package cluster_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const testDomain = "conclave.test"

// resolverFor returns a resolver that queries one DNS server.
func resolverFor(t *testing.T, server string) *dnssrv.Resolver {
	t.Helper()
	r, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: server})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// awaitPublished waits until a service has that many records and all of their targets
// have addresses.
func awaitPublished(t *testing.T, r *dnssrv.Resolver, service string, count int) {
	t.Helper()
	testkit.Until(t, service+" to have other records", func() bool {
		found, err := r.LookupSRV(testContext(t), service, testDomain)
		return err == nil && len(found) == count && !slices.ContainsFunc(found, func(s dnssrv.SRV) bool {
			_, err := r.LookupHost(testContext(t), s.Target)
			return err != nil
		})
	})
}

// Members serve DNS for their cluster. Peer records list all members, and client records only the live ones, under
// names that pass TLS verification. A new member discovers its peers through these records.
func TestDNS_followsMembers(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()
	ports := testkit.Ports(t, 4)
	var joins bool
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true, Configure: func(i int, cfg *daemon.Config) {
		cfg.ListenDNS = "127.0.0.1:" + ports[i]
		cfg.DNSDomain = testDomain
		if i == 3 && joins {
			cfg.InitialCluster = ""
			cfg.Dial = nil
			cfg.DiscoverySRV = testDomain
			cfg.DiscoverySRVServer = "127.0.0.1:" + ports[0]
		}
	}})

	r := resolverFor(t, "127.0.0.1:"+ports[1])
	awaitPublished(t, r, "etcd-client-ssl", 3)
	awaitPublished(t, r, "etcd-server-ssl", 3)
	found, err := dnssrv.ClientEndpoints(testContext(t), r, testDomain, "")
	if err != nil || len(found.TLS) != 3 || !strings.HasPrefix(found.TLS[0], "https://m1.conclave.test:") {
		t.Fatalf("found %v, %v", found, err)
	}

	for _, endpoint := range found.TLS {
		cl, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{endpoint}, TLS: c.ClientTLS("admin"), DialTimeout: time.Minute,
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return r.DialContext(ctx, "tcp", addr) })}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cl.Put(testContext(t), "k", endpoint); err != nil {
			t.Errorf("%s: %v", endpoint, err)
		}
		_ = cl.Close()
	}

	c.Members[2].Stop()
	awaitPublished(t, r, "etcd-client-ssl", 2)
	awaitPublished(t, r, "etcd-server-ssl", 3)
	c.Members[2].Launch()
	awaitPublished(t, r, "etcd-client-ssl", 3)

	late := c.Extend()
	joins = true
	retryChange(t, "add a member", func(ctx context.Context) error {
		_, err := secureClient(t, c, "admin").MemberAdd(ctx, []string{late.PeerURL})
		return err
	})
	awaitPublished(t, resolverFor(t, "127.0.0.1:"+ports[0]), "etcd-server-ssl", 4)
	launchAll(late)
	awaitPublished(t, r, "etcd-client-ssl", 4)
}

// Members with names in the cluster's own domain take over its DNS from the server that they bootstrapped with,
// and find each other after a full restart.
func TestDNS_ofTheirOwnNames(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()

	dnsAddr := "127.0.0.1:" + testkit.Ports(t, 1)[0]
	formed := false
	inDomain := func(peerURL, name string) string {
		return strings.Replace(peerURL, "127.0.0.1", name+"."+testDomain, 1)
	}
	c := testcluster.New(t, 3, testcluster.Options{Configure: func(i int, cfg *daemon.Config) {
		cfg.InitialCluster = ""
		cfg.Dial = nil
		cfg.DiscoverySRV = testDomain
		cfg.DiscoverySRVServer = dnsAddr
		cfg.DNSDomain = testDomain
		cfg.AdvertisePeerURLs = daemon.MustParseURLs(inDomain(cfg.ListenPeerURLs[0].String(), cfg.Name))
		if formed && i == 0 {
			cfg.ListenDNS = dnsAddr
		}
	}})

	var hosts strings.Builder
	for _, m := range c.Members {
		fmt.Fprintln(&hosts, m.Name, strings.NewReplacer("http://", "", ":", " ").Replace(m.PeerURL), m.ClientURL[strings.LastIndex(m.ClientURL, ":")+1:])
	}
	members, err := dnssrv.ParseHostList(strings.NewReader(hosts.String()), testDomain, "http")
	if err != nil {
		t.Fatal(err)
	}
	records, _ := dnssrv.Layout(testDomain, members, nil)

	bootstrapDNS, err := dnssrv.NewServer(testDomain, records, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if err := bootstrapDNS.Listen(dnsAddr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bootstrapDNS.Close() })

	// The first round uses the bootstrap DNS server. In the second, m1 serves DNS at the same address.
	for range 2 {
		launchAll(c.Members...)
		r := resolverFor(t, dnsAddr)
		awaitPublished(t, r, "etcd-server", 3)
		awaitPublished(t, r, "etcd-client", 3)
		found, err := r.LookupSRV(testContext(t), "etcd-server", testDomain)
		if err != nil || found[0].Target != "m1."+testDomain {
			t.Errorf("found %v, %v", found, err)
		}

		c.Stop()
		_ = bootstrapDNS.Close()
		formed = true
	}
}
