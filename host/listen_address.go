package host

import (
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// localTimeout bounds the search for a member among the addresses of its own host.
const localTimeout = time.Second

// ListenAddresses returns where this host reaches its own listeners with a scheme, without DNS or NAT.
func ListenAddresses(listen config.URLs, scheme string) (addresses []string) {
	for _, u := range listen {
		if u.Scheme != scheme || u.Port() == "0" {
			continue
		}

		if config.IsWildcard(u.Hostname()) { // Go listens on both address families
			u.Host = net.JoinHostPort("127.0.0.1", u.Port())
		}
		addresses = append(addresses, u.Host)
	}
	return addresses
}

// LocalDialer returns a dialer that reaches the client URLs of this host's member at its listen address, so that
// they work without DNS and behind NAT. The caller's TLS still verifies the host of the URL. It dials all other
// addresses as they are, and these too if the member is not found.
func LocalDialer(ctx context.Context, member config.Config, tlsConfig *tls.Config) func(context.Context, string, string) (net.Conn, error) {
	dial := member.Dial
	if dial == nil {
		dial = dnssrv.System{}.DialContext
	}

	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()

	id, _, _ := datadir.At(member.DataDir, "").Load() // after an error, it has no URLs
	routes := map[string]string{}
	for _, text := range id.ClientURLs {
		advertised, err := url.Parse(text)
		if err != nil {
			continue
		}

		for _, address := range clientAddresses(member, advertised.Port()) {
			conn, err := dial(ctx, "tcp", address)
			if err == nil && memberAt(ctx, conn, advertised.Hostname(), tlsConfig) == id.MemberID {
				routes[advertised.Host] = address
				break
			}
		}
	}

	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if local, ok := routes[address]; ok {
			address = local
		}
		return dial(ctx, network, address)
	}
}

// clientAddresses returns where a member that advertises a port may listen for clients. Its settings can be
// incomplete, because it may have been started with flags.
func clientAddresses(member config.Config, port string) []string {
	addresses := ListenAddresses(member.ListenClientURLs, "https")
	addresses = append(addresses, net.JoinHostPort("127.0.0.1", port))
	if own := config.LocalNetwork().DefaultAddr; own != "" {
		addresses = append(addresses, net.JoinHostPort(own, port))
	}
	return slices.Compact(addresses)
}

// memberAt returns the ID in the certificate of the server at conn, or 0 unless that is trusted and valid for
// serverName. It closes conn.
func memberAt(ctx context.Context, conn net.Conn, serverName string, tlsConfig *tls.Config) uint64 {
	tlsConfig = tlsConfig.Clone()
	tlsConfig.ServerName = serverName

	client := tls.Client(conn, tlsConfig)
	defer client.Close() //nolint:errcheck // no data was sent
	if client.HandshakeContext(ctx) != nil {
		return 0
	}

	name, err := certificate.NameOf(client.ConnectionState().PeerCertificates[0])
	if err != nil {
		return 0
	}
	return name.Member
}
