package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// discoveryMethod is one way in which the members of a new cluster find each other.
type discoveryMethod struct {
	name string
	// open starts the servers that members ask, waits until they answer, and returns the
	// members' flags. nil: the members have the static list.
	open func(*cluster, context.Context) ([]string, error)
}

var discoveryMethods = []discoveryMethod{
	{"list", nil},
	{"srv", (*cluster).openBind9},
	{"own-dns", (*cluster).openOwnDNS},
	{"url", (*cluster).openService},
	{"token", (*cluster).openRegistry},
}

// benchDomain is the domain with the members' records.
const benchDomain = "bench.test"

// startHelper starts a process through which members find each other. It ends with the cluster.
func (k *cluster) startHelper(name, binary string, args ...string) error {
	p, err := startProcess(name, filepath.Join(k.dir, name+".log"), binary, args, k.fail)
	if err == nil {
		k.helpers = append(k.helpers, p)
	}
	return err
}

// openBind9 lets bind9 serve the records.
func (k *cluster) openBind9(ctx context.Context) ([]string, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(ports[0])

	var zone strings.Builder
	fmt.Fprintf(&zone, "$ORIGIN %s.\n$TTL 300\n@ IN SOA ns hostmaster 1 60 10 3600 1\n@ IN NS ns\nns IN A 127.0.0.1\n", benchDomain)
	for _, m := range k.members {
		addr, peer, _ := net.SplitHostPort(m.peer)
		fmt.Fprintf(&zone, "%s IN A %s\n_etcd-server-ssl._tcp IN SRV 0 0 %s %[1]s\n", m.name, addr, peer)
	}

	file := filepath.Join(k.dir, "zone")
	conf := filepath.Join(k.dir, "named.conf")
	text := fmt.Sprintf(`options { directory %q; pid-file none; session-keyfile none; recursion no; dnssec-validation no;
	listen-on port %s { %s; }; listen-on-v6 { none; }; };
controls { };
zone %q { type primary; file %q; };
`, k.dir, port, host, benchDomain, file)
	if err := errors.Join(os.WriteFile(file, []byte(zone.String()), 0o600), os.WriteFile(conf, []byte(text), 0o600)); err != nil {
		return nil, err
	}

	if err := k.startHelper("named", "named", "-g", "-n", "1", "-c", conf); err != nil {
		return nil, fmt.Errorf("%w; install bind9, or choose other ways with -loads", err)
	}
	return awaitRecords(ctx, ports[0])
}

// openOwnDNS lets conclave serve the records, from a list of hosts.
func (k *cluster) openOwnDNS(ctx context.Context) ([]string, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	var hosts strings.Builder
	for _, m := range k.members {
		addr, peer, _ := net.SplitHostPort(m.peer)
		_, client, _ := net.SplitHostPort(m.client)
		fmt.Fprintln(&hosts, m.name, addr, peer, client)
	}
	file := filepath.Join(k.dir, "hosts")
	if err := os.WriteFile(file, []byte(hosts.String()), 0o600); err != nil {
		return nil, err
	}

	if err := k.startHelper("dns", k.binary, "dns", "serve", "--hosts", file, "--dns-domain", benchDomain, "--listen-dns", ports[0]); err != nil {
		return nil, err
	}
	return awaitRecords(ctx, ports[0])
}

// awaitRecords waits until a name server has the members' records. It returns the flags for
// that server.
func awaitRecords(ctx context.Context, server string) ([]string, error) {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, server)
	}}
	err := await(ctx, "the name server to answer", func(ctx context.Context) error {
		_, all, err := resolver.LookupSRV(ctx, "etcd-server-ssl", "tcp", benchDomain)
		if err == nil && len(all) != members {
			err = fmt.Errorf("%d records", len(all))
		}
		return err
	})
	return []string{"--discovery-srv", benchDomain, "--discovery-srv-server", server}, err
}

// openService starts a discovery service, and creates a URL there.
func (k *cluster) openService(ctx context.Context) ([]string, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	service := "http://" + ports[0]
	if err := k.startHelper("service", k.binary, "discovery", "serve", "--listen-discovery-urls", service, "--data-file", filepath.Join(k.dir, "tokens")); err != nil {
		return nil, err
	}
	var url string
	err = await(ctx, "the discovery service to answer", func(ctx context.Context) (err error) {
		url, err = fetch(ctx, fmt.Sprintf("%s/new?size=%d", service, members))
		return err
	})
	return []string{"--discovery", url}, err
}

// openRegistry starts a cluster with one member, and creates a token there.
func (k *cluster) openRegistry(ctx context.Context) ([]string, error) {
	const token = "bench"
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}

	client := "http://" + ports[0]
	peer := "http://" + ports[1]
	if err := k.startHelper("registry", k.binary, "--data-dir", filepath.Join(k.dir, "registry"), "--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer, "--cluster-secret-file="); err != nil {
		return nil, err
	}

	conn, err := grpc.NewClient(ports[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	err = await(ctx, "the registry to take a token", func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("/_etcd/registry/" + token + "/_config/size"), Value: fmt.Append(nil, members)})
		return err
	})
	return []string{"--discovery-token", token, "--discovery-endpoints", client}, err
}
