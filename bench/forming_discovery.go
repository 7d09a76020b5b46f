package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// srvDomain has the SRV records, and the names of the hosts.
const srvDomain = "bench.test"

// privateNetworkVariable is set in a bench that has its own network and resolver.
const privateNetworkVariable = "BENCH_PRIVATE_NETWORK"

// privateNetworkScript runs a command in new namespaces, with a system resolver that asks the loopback address.
const privateNetworkScript = `ip link set lo up && conf=$(mktemp) && echo "nameserver 127.0.0.1" >"$conf" &&
mount --bind "$conf" /etc/resolv.conf && rm "$conf" && exec "$@"`

// enterPrivateNetwork replaces this process with the same command in its own network and mount namespaces, unless it
// runs there already. etcd has no flag for the address of a DNS server.
func enterPrivateNetwork() error {
	if os.Getenv(privateNetworkVariable) != "" {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return fmt.Errorf("-forming needs Linux namespaces: %w", err)
	}

	argv := []string{unshare, "--net", "--mount"}
	if os.Geteuid() != 0 {
		argv = append(argv, "--map-root-user")
	}
	argv = append(argv, "sh", "-c", privateNetworkScript, "sh", self)
	return syscall.Exec(unshare, append(argv, os.Args[1:]...), append(os.Environ(), privateNetworkVariable+"=1"))
}

// byStaticList keeps the --initial-cluster that every cluster has by default.
func byStaticList(context.Context, *bench, *cluster) error { return nil }

// bySRVRecords gives the hosts names, and publishes them on the DNS server of the private network.
func bySRVRecords(ctx context.Context, b *bench, k *cluster) error {
	var hosts strings.Builder
	for _, m := range k.members {
		address, peerPort, _ := strings.Cut(m.peer, ":")
		_, clientPort, _ := strings.Cut(m.client, ":")
		fmt.Fprintln(&hosts, m.name, address, peerPort, clientPort)
		m.listen = m.peer
		m.peer = m.name + "." + srvDomain + ":" + peerPort
	}
	file := filepath.Join(k.dir, "hosts.txt")
	if err := os.WriteFile(file, []byte(hosts.String()), 0o600); err != nil {
		return err
	}

	k.find = []string{"--discovery-srv", srvDomain}
	if err := b.startService(k, "dns", "--hosts", file, "--dns-domain", srvDomain, "--listen-dns", "127.0.0.1:53"); err != nil {
		return err
	}
	return await(ctx, "the DNS server to respond", func(ctx context.Context) error {
		_, _, err := net.DefaultResolver.LookupSRV(ctx, "etcd-server-ssl", "tcp", srvDomain)
		return err
	})
}

// byDiscoveryURL starts a discovery service, and creates a token there. etcd 3.7 has no --discovery, so it keeps its
// static list.
func byDiscoveryURL(ctx context.Context, b *bench, k *cluster) error {
	if k.system == etcdSystem {
		return nil
	}
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	service := "http://" + ports[0]
	if err := b.startService(k, "discovery", "--listen-discovery-urls", service, "--data-file", filepath.Join(k.dir, "discovery.db")); err != nil {
		return err
	}

	return await(ctx, "the discovery service to create a token", func(ctx context.Context) error {
		url, err := fetch(ctx, http.MethodGet, fmt.Sprintf("%s/new?size=%d", service, len(k.members)), "")
		k.find = []string{"--discovery", strings.TrimSpace(url)}
		return err
	})
}

// startService runs "conclave COMMAND serve" until the cluster stops. Every system gets the same server.
func (b *bench) startService(k *cluster, command string, flags ...string) error {
	args := append([]string{command, "serve"}, flags...)
	service, err := startProcess(command+" serve", filepath.Join(k.dir, command+".log"), b.binaries[conclaveSystem], args, k.fail)
	if err != nil {
		return err
	}
	k.helpers = append(k.helpers, service)
	return nil
}
