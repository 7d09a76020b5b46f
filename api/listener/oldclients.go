package listener

import (
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"strings"
)

// AnonymousKey is the metadata key by which a proxy says that its client has presented no certificate. It never
// grants anything, so it needs no proof.
const AnonymousKey = "conclave-proxy-anonymous"

// OldClients is for a member that also serves the clients from before it adopted the built-in CA.
type OldClients interface {
	// UpgradeTLS returns the settings with which plaintext client sockets also accept TLS.
	UpgradeTLS() *tls.Config
	// Identify verifies or removes a client certificate that the handshake has only requested.
	Identify(*tls.ConnectionState) error
	// Track is told of each connection to a client socket, except health checks. state is nil for plaintext.
	Track(remote net.Addr, state *tls.ConnectionState) (closed func())
}

func (r Role) servesClients() bool { return r == RoleClient || r == roleGRPCOnly || r == roleHTTPOnly }

// track reports the connection to OldClients, at most once.
func (c *conn) track() {
	if c.old != nil && !c.debug {
		c.tracked.Do(func() { c.untrack = c.old.Track(c.RemoteAddr(), c.tls.Load()) })
	}
}

// endTracking also keeps a request that is still running from calling Track.
func (c *conn) endTracking() {
	c.tracked.Do(func() {})
	if c.untrack != nil {
		c.untrack()
	}
}

func isHealthCheck(r *http.Request) bool {
	return slices.ContainsFunc(probeRequests, func(start string) bool { return strings.HasPrefix("GET "+r.URL.Path, start) })
}

// underlyingConn returns the conn below c, nil if there is none.
func underlyingConn(c net.Conn) *conn {
	switch c := c.(type) {
	case *conn:
		return c
	case *replayConn:
		return underlyingConn(c.Conn)
	case *tls.Conn:
		return underlyingConn(c.NetConn())
	}
	return nil
}

// stateOf replaces t.ConnectionState, which lacks the result of OldClients.Identify.
func stateOf(t *tls.Conn) tls.ConnectionState {
	if c := underlyingConn(t); c != nil && c.tls.Load() != nil {
		return *c.tls.Load()
	}
	return t.ConnectionState()
}
