package listener

import (
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// pipe is the server's end of a connection from Connect.
type pipe struct {
	*conn
	info credentials.AuthInfo
}

// Credentials returns the credentials for a gRPC server. They only report the peer, because the Mux
// has performed the TLS handshake.
func (m *Mux) Credentials() credentials.TransportCredentials {
	return serverCredentials{insecure.NewCredentials(), m}
}

type serverCredentials struct {
	credentials.TransportCredentials // for connections without TLS
	mux                              *Mux
}

// ServerHandshake returns the TLS state of c as AuthInfo. If c turns out to be for the HTTP server,
// it passes c there.
func (s serverCredentials) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	inner := c
	switch t := c.(type) {
	case *pipe:
		return c, t.info, nil
	case *h2Conn:
		var err error
		if c, err = s.mux.routeByFirstCall(t); err != nil {
			return nil, nil, err
		}
		inner = t.Conn
	}

	if s.mux.opts.InferCloseReasons {
		c = &observedConn{Conn: c, mux: s.mux}
	}
	if t, ok := inner.(*tls.Conn); ok {
		private := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
		return newGoAwayConn(c, t), credentials.TLSInfo{State: stateOf(t), CommonAuthInfo: private}, nil
	}
	return s.TransportCredentials.ServerHandshake(c)
}

func (s serverCredentials) Clone() credentials.TransportCredentials { return s }
