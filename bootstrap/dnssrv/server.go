package dnssrv

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"github.com/rs/zerolog"
	"golang.org/x/net/netutil"

	"github.com/conclave-kv/conclave/internal/base/descriptors"
)

const (
	// maxConns bounds the TCP connections served at a time; a further one
	// waits in the kernel's queue until one ends.
	maxConns = 64
	// tcpIdleTimeout is how long a TCP connection may stay without a query.
	tcpIdleTimeout = 5 * time.Second
	// bindAttempts is how often a free port is looked for that is free for both
	// UDP and TCP.
	bindAttempts = 16
	// maxReadFailures in a row mean that the UDP socket is broken for good.
	maxReadFailures = 1000
)

// Server is an authoritative DNS server for one zone, on UDP and TCP. It serves only its own
// records: no recursion, no transfers, no other zones.
type Server struct {
	origin string
	log    zerolog.Logger
	zone   atomic.Pointer[zone]

	mu      sync.Mutex // guards what follows, and the order of SetRecords
	serial  uint32
	records []Record
	udp     *net.UDPConn
	tcp     *dns.Server
	addr    netip.AddrPort
	done    sync.WaitGroup // the UDP loop and the TCP server
}

// NewServer makes a server for the zone origin, such as conclave.test.
func NewServer(origin string, records []Record, log zerolog.Logger) (*Server, error) {
	s := &Server{origin: origin, log: log, serial: uint32(time.Now().Unix())}
	if err := s.SetRecords(records); err != nil {
		return nil, err
	}
	return s, nil
}

// SetRecords replaces the content of the zone, at any time. Queries see all of
// the old content or all of the new.
func (s *Server) SetRecords(records []Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.setLocked(records)
}

func (s *Server) setLocked(records []Record) error {
	z, err := newZone(s.origin, s.serial, s.addr.Addr(), records)
	if err != nil {
		return err
	}
	s.serial++
	s.records = append([]Record(nil), records...)
	s.zone.Store(z)
	return nil
}

// Start binds addr, host:port with an address as host, for UDP and TCP, and
// serves until Close. Port 0 takes a free one; see Addr.
func (s *Server) Start(addr string) error {
	requested, err := netip.ParseAddrPort(addr)
	if err != nil {
		return fmt.Errorf("DNS server address %q: want an address and a port, like 127.0.0.1:5353", addr)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tcp != nil {
		return errors.New("DNS server is already started")
	}

	listener, udp, err := bind(requested)
	if err != nil {
		return fmt.Errorf("DNS server: %w", err)
	}
	s.addr = listener.Addr().(*net.TCPAddr).AddrPort()
	if err := s.setLocked(s.records); err != nil {
		return errors.Join(err, listener.Close(), udp.Close())
	}

	started := make(chan struct{})
	s.udp = udp
	s.tcp = &dns.Server{
		Listener:          netutil.LimitListener(listener, min(maxConns, descriptors.ProcessLimit().ForMinorPort())),
		Handler:           dns.HandlerFunc(s.serveTCP),
		ReadTimeout:       tcpIdleTimeout,
		WriteTimeout:      tcpIdleTimeout,
		IdleTimeout:       func() time.Duration { return tcpIdleTimeout },
		NotifyStartedFunc: func() { close(started) },
	}

	tcp := s.tcp
	s.done.Go(func() { s.serveUDP(udp) })
	s.done.Go(func() {
		if err := tcp.ActivateAndServe(); err != nil {
			s.log.Warn().Err(err).Msg("DNS server stopped serving TCP")
		}
	})
	<-started // Shutdown fails if the server has not started
	return nil
}

// bind listens on one port for both TCP and UDP.
func bind(requested netip.AddrPort) (net.Listener, *net.UDPConn, error) {
	var err error
	for range bindAttempts {
		var listener *net.TCPListener
		listener, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(requested))
		if err != nil {
			return nil, nil, err
		}

		bound := listener.Addr().(*net.TCPAddr).AddrPort()
		var udp *net.UDPConn
		udp, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(bound))
		if err == nil {
			if err = noteDestination(udp); err == nil {
				return listener, udp, nil
			}
			_ = udp.Close()
		}

		_ = listener.Close()
		// A retry can help only if the kernel chooses the port.
		if requested.Port() != 0 {
			break
		}
	}
	return nil, nil, err
}

// Addr is host:port as served; empty before Start.
func (s *Server) Addr() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.addr.IsValid() {
		return ""
	}
	return s.addr.String()
}

// Close stops serving and waits for all goroutines of the server.
func (s *Server) Close() error {
	s.mu.Lock()
	tcp, udp := s.tcp, s.udp
	s.tcp, s.udp = nil, nil
	s.addr = netip.AddrPort{}
	s.mu.Unlock()
	if tcp == nil {
		return nil
	}
	err := errors.Join(udp.Close(), tcp.Shutdown())
	s.done.Wait()
	return err
}

// serveUDP answers packets one after the other: each takes microseconds, and
// what arrives faster waits in the socket's buffer or is dropped there.
func (s *Server) serveUDP(conn *net.UDPConn) {
	buf := make([]byte, dns.MaxMsgSize)
	limiter := newResponseLimiter()
	for failures := 0; failures < maxReadFailures; {
		n, client, err := dns.ReadFromSessionUDP(conn, buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			failures++ // such as an ICMP error for an earlier response
			continue
		}

		failures = 0
		from := client.RemoteAddr().(*net.UDPAddr).AddrPort().Addr()
		if packet := s.answer(buf[:n], limiter.allowedSize(from, n)); packet != nil {
			_, _ = dns.WriteToSessionUDP(conn, packet, client) // if this fails, the client retries
		}
	}

	s.log.Warn().Msg("DNS server stopped serving UDP after repeated socket errors")
}

// answer returns the UDP response to packet, of at most size bytes, or nil to send nothing.
func (s *Server) answer(packet []byte, size int) []byte {
	query := new(dns.Msg)
	if err := query.Unpack(packet); err != nil {
		return nil // a reply would only help a sender with a forged address
	}
	reply := s.zone.Load().reply(query)
	if reply == nil {
		return nil
	}
	truncateReply(reply, min(size, maxUDPSize(query)))
	out, err := reply.Pack()
	if err != nil {
		s.log.Warn().Err(err).Msg("cannot encode a DNS response")
		return nil
	}
	return out
}

func (s *Server) serveTCP(w dns.ResponseWriter, query *dns.Msg) {
	reply := s.zone.Load().reply(query)
	if reply == nil {
		return
	}
	truncateReply(reply, dns.MaxMsgSize)
	_ = w.WriteMsg(reply) // if this fails, the client sees the connection close
}
