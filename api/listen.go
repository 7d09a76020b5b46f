package api

import (
	"net"

	"github.com/conclave-kv/conclave/internal/server/jsongateway"
	"github.com/conclave-kv/conclave/internal/server/listener"
)

type (
	// ListenConfig has the URLs to listen on: ClientURLs, HTTPURLs, MetricsURLs, DiscoveryURLs and
	// ConsoleURLs, as in the --listen-*-urls flags.
	ListenConfig = listener.Config
	// Listeners are bound sockets that do not accept yet.
	Listeners = listener.Listeners
	// Guests is a protocol on the client port other than gRPC and HTTP.
	Guests = listener.ExtraProtocol
)

// Listen binds every address, or none. The error names the flag, the address and the reason.
func Listen(cfg ListenConfig) (*Listeners, error) { return listener.Listen(cfg) }

// Bind opens a socket with listen. It replaces a socket file on which no process listens.
func Bind(listen func(network, addr string) (net.Listener, error), network, addr string) (net.Listener, error) {
	return listener.Bind(listen, network, addr)
}

// CheckOrigins returns an error if an origin in --cors is not valid.
func CheckOrigins(origins []string) error { return jsongateway.CheckOrigins(origins) }
