package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/client"
)

// connectTimeout bounds the wait for a connection to a member.
const connectTimeout = 5 * time.Second

// Options are the settings that both proxies have.
type Options struct {
	Cluster    client.Options
	ListenAddr string
	Log        zerolog.Logger
	Ready      func() // called once the proxy accepts clients
}

// listen opens ListenAddr, unless one of the endpoint addresses leads back to it.
func (o *Options) listen(ctx context.Context, addresses []string) (net.Listener, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", o.ListenAddr)
	if err != nil {
		return nil, fmt.Errorf("--listen-addr %s: %w", o.ListenAddr, err)
	}
	if err := rejectLoop(ctx, ln.Addr(), addresses); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

// tcpAddresses returns the host:port of each endpoint.
func tcpAddresses(endpoints []string) ([]string, error) {
	var out []string
	for _, ep := range endpoints {
		address := ep
		if _, after, ok := strings.Cut(ep, "://"); ok {
			address = strings.TrimSuffix(after, "/")
		}
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return nil, client.ConfigErrorf("invalid endpoint %q: expected host:port, such as 10.0.0.1:2379", ep)
		}
		out = append(out, address)
	}
	return out, nil
}
