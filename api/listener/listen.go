package listener

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"syscall"

	"github.com/rs/zerolog"
)

// Config has the URLs for clients. Their scheme is http, https, unix or unixs. http and
// https URLs with the same host and port share a socket.
type Config struct {
	ClientURLs  []url.URL // --listen-client-urls: gRPC and HTTP
	HTTPURLs    []url.URL // --listen-client-http-urls: if any, HTTP moves here and ClientURLs serve gRPC only
	MetricsURLs []url.URL // --listen-metrics-urls: health and metrics only
	// --listen-discovery-urls: only the discovery service, without client certificates
	DiscoveryURLs []url.URL
	// --listen-console-urls: the console and the JSON gateway. Clients need no certificate, but must authenticate.
	ConsoleURLs []url.URL
	// Listen opens a socket; nil: net.Listen.
	Listen func(network, addr string) (net.Listener, error)
}

// A Role says what a socket serves.
type Role int

// The roles. HTTP-only sockets share the HTTP server of RoleClient.
const (
	RoleClient    Role = iota // gRPC and HTTP
	roleGRPCOnly              // gRPC
	roleHTTPOnly              // HTTP
	RoleMetrics               // health and metrics
	RoleDiscovery             // the discovery service for other clusters
	RoleConsole               // browsers
)

func (r Role) flag() string {
	switch r {
	case roleHTTPOnly:
		return "--listen-client-http-urls"
	case RoleMetrics:
		return "--listen-metrics-urls"
	case RoleDiscovery:
		return "--listen-discovery-urls"
	case RoleConsole:
		return "--listen-console-urls"
	}
	return "--listen-client-urls"
}

type socket struct {
	net.Listener
	role       Role
	plain, tls bool
}

// logServing logs that the socket is served. etcd's tools wait for the lines of client sockets.
func (s *socket) logServing(log zerolog.Logger) {
	log = log.With().Str("address", s.Addr().String()).Logger()
	if service := map[Role]string{RoleMetrics: "health and metrics", RoleDiscovery: "discovery", RoleConsole: "the console"}[s.role]; service != "" {
		log.Info().Msg("serving " + service)
		return
	}
	log.Info().Msg("ready to serve client requests")
	if s.tls {
		log.Info().Msg("serving client traffic securely")
	}
	if s.plain {
		level := zerolog.InfoLevel
		if t, ok := s.Addr().(*net.TCPAddr); ok && !t.IP.IsLoopback() { // a unix socket does not leave the host
			level = zerolog.WarnLevel
		}
		log.WithLevel(level).Msg("serving client traffic insecurely; this is strongly discouraged!")
	}
}

// Listeners are bound sockets that do not accept yet. Clients that connect meanwhile wait in
// the kernel's queue.
type Listeners struct {
	sockets []*socket
	urls    map[string]*socket // by flag and URL, as in the configuration
	cfg     Config
}

// Listen binds every address, or none. The error names the flag, the address and the reason.
func Listen(cfg Config) (*Listeners, error) {
	if cfg.Listen == nil {
		cfg.Listen = net.Listen
	}

	l := &Listeners{urls: make(map[string]*socket), cfg: cfg}
	client := RoleClient
	if len(cfg.HTTPURLs) > 0 {
		client = roleGRPCOnly
	}

	for _, g := range []struct {
		role Role
		urls []url.URL
	}{{client, cfg.ClientURLs}, {roleHTTPOnly, cfg.HTTPURLs}, {RoleMetrics, cfg.MetricsURLs}, {RoleDiscovery, cfg.DiscoveryURLs}, {RoleConsole, cfg.ConsoleURLs}} {
		if err := l.bindAll(g.role, g.urls); err != nil {
			_ = l.Close()
			return nil, err
		}
	}
	return l, nil
}

func (l *Listeners) bindAll(r Role, urls []url.URL) error {
	shared := make(map[string]*socket) // by network and address
	for _, u := range urls {
		network, addr, secure, err := listenAddr(u)
		if err != nil {
			return fmt.Errorf("%s: %w", r.flag(), err)
		}

		s := shared[network+" "+addr]
		if s == nil {
			ln, err := Bind(l.cfg.Listen, network, addr)
			if err != nil {
				return l.bindError(r, addr, err)
			}
			s = &socket{Listener: ln, role: r}
			shared[network+" "+addr] = s
			l.sockets = append(l.sockets, s)
		}

		s.tls = s.tls || secure
		s.plain = s.plain || !secure
		l.urls[r.flag()+u.String()] = s
	}
	return nil
}

// listenAddr converts a URL to an address to listen on. unix://name:1 is the socket file
// "name:1" in the working directory, unix:///a/b the file /a/b.
func listenAddr(u url.URL) (network, addr string, secure bool, err error) {
	switch u.Scheme {
	case "http", "https":
		if u.Port() == "" {
			return "", "", false, fmt.Errorf("%q has no port; use host:port", u.String())
		}
		return "tcp", u.Host, u.Scheme == "https", nil
	case "unix", "unixs":
		return "unix", u.Host + u.Path, u.Scheme == "unixs", nil
	}
	return "", "", false, fmt.Errorf("%q: the scheme must be http, https, unix or unixs", u.String())
}

// Bind opens a socket with listen. It replaces a socket file on which no process listens.
func Bind(listen func(network, addr string) (net.Listener, error), network, addr string) (net.Listener, error) {
	ln, err := listen(network, addr)
	if network != "unix" || !errors.Is(err, syscall.EADDRINUSE) {
		return ln, err
	}

	// The file is stale only if it is a socket that refuses connections.
	info, statErr := os.Lstat(addr)
	if statErr != nil || info.Mode()&os.ModeSocket == 0 {
		return nil, err
	}

	c, dialErr := net.Dial(network, addr)
	if dialErr == nil {
		_ = c.Close()
		return nil, err
	}
	if !errors.Is(dialErr, syscall.ECONNREFUSED) || os.Remove(addr) != nil {
		return nil, err
	}
	return listen(network, addr)
}

// bindError tells the user what to change. err only has the kind of conflict, not the process
// that causes it.
func (l *Listeners) bindError(r Role, addr string, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		if flag := l.flagUsing(addr); flag != "" {
			return fmt.Errorf("%s: %s is already in use by %s of this process; use a different port for each: %w", r.flag(), addr, flag, err)
		}
		return fmt.Errorf("%s: %s is already in use by another process; stop it, or use another address: %w", r.flag(), addr, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s: %s is not an address of this host; use a local address: %w", r.flag(), addr, err)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%s: no permission to listen on %s; use a port above 1023, or grant CAP_NET_BIND_SERVICE: %w", r.flag(), addr, err)
	}
	return fmt.Errorf("%s: listen on %s: %w", r.flag(), addr, err)
}

// flagUsing returns the flag whose URL already occupies addr in this process, or "".
func (l *Listeners) flagUsing(addr string) string {
	target, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return ""
	}
	wildcard := target.IP == nil || target.IP.IsUnspecified()
	for _, s := range l.sockets {
		bound, ok := s.Addr().(*net.TCPAddr)
		if !ok || bound.Port != target.Port {
			continue
		}
		if wildcard || bound.IP.IsUnspecified() || bound.IP.Equal(target.IP) {
			return s.role.flag()
		}
	}
	return ""
}

// ClientURLs returns the client URLs as bound, in the order of the configuration. The port that
// the system chose replaces port 0.
func (l *Listeners) ClientURLs() []url.URL { return l.bound(RoleClient, l.cfg.ClientURLs) }

// HTTPURLs returns the HTTP-only client URLs as bound.
func (l *Listeners) HTTPURLs() []url.URL { return l.bound(roleHTTPOnly, l.cfg.HTTPURLs) }

// MetricsURLs returns the metrics URLs as bound.
func (l *Listeners) MetricsURLs() []url.URL { return l.bound(RoleMetrics, l.cfg.MetricsURLs) }

// DiscoveryURLs returns the discovery URLs as bound.
func (l *Listeners) DiscoveryURLs() []url.URL { return l.bound(RoleDiscovery, l.cfg.DiscoveryURLs) }

// ConsoleURLs returns the console URLs as bound.
func (l *Listeners) ConsoleURLs() []url.URL { return l.bound(RoleConsole, l.cfg.ConsoleURLs) }

func (l *Listeners) bound(r Role, urls []url.URL) []url.URL {
	out := make([]url.URL, len(urls))
	for i, u := range urls {
		if a, ok := l.urls[r.flag()+u.String()].Addr().(*net.TCPAddr); ok && u.Port() == "0" {
			u.Host = net.JoinHostPort(u.Hostname(), fmt.Sprint(a.Port))
		}
		out[i] = u
	}
	return out
}

// Close closes all sockets. A server that owns the Listeners closes them automatically.
func (l *Listeners) Close() error {
	var errs []error
	for _, s := range l.sockets {
		if err := s.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
