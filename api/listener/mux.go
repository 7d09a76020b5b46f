package listener

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/internal/base/refusal"
)

// MaxHeaderList bounds the metadata of a call, in bytes before compression.
const MaxHeaderList = 1 << 20

// Options configure a Mux. Fields are required unless their comment says what nil means.
type Options struct {
	Listeners *Listeners
	TLS       *tls.Config // for https and unixs URLs; nil: there are none
	Registry  prometheus.Registerer
	Log       zerolog.Logger

	// CertificateOptional makes the client sockets accept connections without a certificate.
	CertificateOptional bool
	// Ready is closed when clients are accepted; nil: immediately. Until then only the metrics
	// sockets and debug connections are served.
	Ready <-chan struct{}
	// Revoked returns an error if a certificate in a client's chain is revoked; nil: none ever is.
	Revoked func(chain []*x509.Certificate) error
	Extra   *ExtraProtocol // nil: only gRPC and HTTP
	Old     OldClients     // nil: there are none
	// Inventory is nil without the built-in CA.
	Inventory Inventory
	// InferCloseReasons logs the connections that the gRPC server closes. It is for grpc-go's
	// server, which cannot call LogClosed.
	InferCloseReasons bool
	// Quiet omits the log lines that say that clients are served.
	Quiet bool
	// Budget bounds the memory of connections; nil: only descriptors bound them.
	Budget *budget.Budget
	// Refused is told of connections that are closed for lack of a resource; nil: they are only logged.
	Refused refusal.Reporter
	// Rejected is told of failed handshakes; nil: they are only logged.
	Rejected func(Rejection)
	// RetiredCAs returns former client CAs, whose clients a Rejection may name; nil: there are none.
	RetiredCAs func() []*x509.Certificate

	HandshakeTimeout time.Duration // from accept until the client's protocol is known; a ClientHello restarts it
	MaxHandshakes    int           // connections per socket whose protocol is not known yet
	MaxStreams       uint32        // concurrent streams per connection, in all servers
}

// Mux distributes the connections of all sockets to the gRPC and HTTP servers.
type Mux struct {
	opts           Options
	pool           *pool
	turnstile      turnstile
	acceptors      []*acceptor
	grpc, pipes    *queue
	http           map[Role]*queue
	certs          *clientCerts
	closeLog       *loglimit.Burst
	lockoutLog     *loglimit.Burst
	loggedLockouts loglimit.Keys
	received, sent prometheus.Counter // bytes of gRPC connections

	ctx    context.Context // canceled by StopAccepting
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New returns a Mux that owns the listeners. It starts no goroutine.
func New(o Options) (*Mux, error) {
	m := &Mux{
		opts: o, pool: processPool, grpc: newQueue(), pipes: newQueue(), certs: newClientCerts(o.Revoked, o.Inventory, o.Log),
		http:       map[Role]*queue{RoleClient: newQueue(), RoleMetrics: newQueue(), RoleDiscovery: newQueue(), RoleConsole: newQueue()},
		turnstile:  newTurnstile(),
		closeLog:   loglimit.NewBurst(o.Log, zerolog.WarnLevel, "closed more client connections"),
		lockoutLog: loglimit.NewBurst(o.Log, zerolog.WarnLevel, "rejected more client connections"),
		received: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_network_client_grpc_received_bytes_total", Help: "The total number of bytes received from grpc clients."}),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_network_client_grpc_sent_bytes_total", Help: "The total number of bytes sent to grpc clients."}),
	}

	for _, s := range o.Listeners.sockets {
		if s.tls && o.TLS == nil {
			return nil, errors.New("listener has an https URL, but no certificate is configured")
		}
		m.acceptors = append(m.acceptors, newAcceptor(m, s))
	}

	if err := errors.Join(o.Registry.Register(m.certs), o.Registry.Register(m.received), o.Registry.Register(m.sent)); err != nil {
		return nil, fmt.Errorf("listener: register metrics: %w", err)
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m, nil
}

// Start begins to accept connections.
func (m *Mux) Start() {
	m.wg.Go(func() { m.certs.closeRevokedUntil(m.ctx) })
	for _, a := range m.acceptors {
		m.wg.Go(a.start)
	}
}

// HTTP returns the connections for the HTTP server of a role. See ConfigureHTTP.
func (m *Mux) HTTP(r Role) net.Listener { return m.http[r] }

// GRPC returns the gRPC connections of clients. Their server must use Credentials.
func (m *Mux) GRPC() net.Listener { return m.grpc }

// Pipes returns the connections from Connect. Their server must use Credentials.
func (m *Mux) Pipes() net.Listener { return m.pipes }

// ServeGRPC replaces GRPC and Credentials for a server that takes established connections. It
// calls serve for each in a new goroutine. mixed is true if the client may also send plain HTTP.
func (m *Mux) ServeGRPC(serve func(c net.Conn, info credentials.AuthInfo, mixed bool)) {
	m.wg.Go(func() {
		for {
			c, err := m.grpc.Accept()
			if err != nil {
				return
			}
			_, mixed := c.(*h2Conn)
			m.wg.Go(func() {
				if ready, info, err := m.Credentials().ServerHandshake(c); err == nil {
					serve(ready, info, mixed)
				} else if !errors.Is(err, credentials.ErrConnDispatched) {
					_ = c.Close()
				}
			})
		}
	})
}

// Connect opens an in-memory connection to the server of Pipes, which sees info as its peer.
func (m *Mux) Connect(ctx context.Context, info credentials.AuthInfo) (net.Conn, error) {
	client, server := net.Pipe()
	c := newConn(server)
	c.received, c.sent = m.received, m.sent
	if err := m.pipes.send(ctx, &pipe{c, info}); err != nil {
		return nil, err
	}
	return client, nil
}

// StopAccepting closes the sockets, and the connections that no server has yet.
func (m *Mux) StopAccepting() {
	for _, a := range m.acceptors {
		a.close()
	}
	m.cancel()
}

// Close waits for all goroutines. Call it after StopAccepting, once the servers have stopped.
func (m *Mux) Close() {
	_, _ = m.grpc.Close(), m.pipes.Close() // releases an acceptor that is passing on a connection
	for _, q := range m.http {
		_ = q.Close()
	}
	m.wg.Wait()
	m.closeLog.Flush()
	m.lockoutLog.Flush()
}
