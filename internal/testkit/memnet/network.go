package memnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Ports for outgoing connections, and for listeners on port 0, are from Linux's ephemeral range.
const (
	firstEphemeral = 32768
	ephemeralPorts = 28232
)

// Loopback is the address of "localhost".
var Loopback = netip.MustParseAddr("127.0.0.1")

// A Network connects its hosts. Create it inside the testing/synctest bubble that uses it.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	wires     map[route]*wire
	conns     map[*conn]bool // not closed yet
	assigned  int            // ephemeral ports so far
}

// A route is one direction between two hosts.
type route struct{ from, to *Host }

// New returns a network without hosts.
func New() *Network {
	return &Network{
		listeners: map[netip.AddrPort]*listener{},
		wires:     map[route]*wire{},
		conns:     map[*conn]bool{},
	}
}

// A Host is an endpoint of links. Like a process on loopback, it can listen on any address that is free.
type Host struct {
	network *Network
	source  netip.Addr
}

// NewHost adds a host whose outgoing connections come from source. Hosts may share that address.
func (n *Network) NewHost(source netip.Addr) *Host {
	return &Host{network: n, source: source}
}

// SetLink changes both directions of the link between two hosts, also for open connections.
func (n *Network) SetLink(a, b *Host, link Link) {
	n.wire(route{a, b}).set(link)
	n.wire(route{b, a}).set(link)
}

func (n *Network) wire(r route) *wire {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.wires[r] == nil {
		n.wires[r] = new(wire)
	}
	return n.wires[r]
}

// CloseConnections closes every connection, so that the goroutines of idle clients exit.
func (n *Network) CloseConnections() {
	n.mu.Lock()
	open := n.conns
	n.conns = map[*conn]bool{}
	n.mu.Unlock()

	for c := range open {
		_ = c.Close() // never fails
	}
}

// Listen is like net.ListenConfig.Listen.
func (h *Host) Listen(_ context.Context, network, address string) (net.Listener, error) {
	addr, err := parse(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}

	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()

	if addr.Port() == 0 {
		addr = n.ephemeral(addr.Addr())
	}
	if n.listeners[addr] != nil {
		return nil, opError("listen", addr, os.NewSyscallError("bind", syscall.EADDRINUSE))
	}

	l := &listener{host: h, addr: addr, changed: sync.NewCond(&n.mu)}
	n.listeners[addr] = l
	return l, nil
}

// Dial is like net.Dialer.DialContext. A successful call takes one round trip.
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	addr, err := parse(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	refused := opError("dial", addr, os.NewSyscallError("connect", syscall.ECONNREFUSED))

	n := h.network
	l := n.listenerAt(addr)
	if l == nil {
		return nil, refused
	}

	up := newPipe(n.wire(route{h, l.host}))
	down := newPipe(n.wire(route{l.host, h}))
	if err := sleep(ctx, 2*up.wire.get().Latency); err != nil {
		return nil, opError("dial", addr, err)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if l.closed {
		return nil, refused
	}

	source := n.ephemeral(h.source)
	client := &conn{network: n, in: down, out: up, local: source, remote: addr}
	server := &conn{network: n, in: up, out: down, local: addr, remote: source}
	n.conns[client] = true
	n.conns[server] = true

	l.backlog = append(l.backlog, server)
	l.changed.Signal()
	return client, nil
}

// listenerAt returns the listener that accepts connections to addr, or nil.
func (n *Network) listenerAt(addr netip.AddrPort) *listener {
	n.mu.Lock()
	defer n.mu.Unlock()

	if l := n.listeners[addr]; l != nil {
		return l
	}
	return n.listeners[netip.AddrPortFrom(netip.IPv4Unspecified(), addr.Port())]
}

// ephemeral assigns the next port. n.mu is held.
func (n *Network) ephemeral(ip netip.Addr) netip.AddrPort {
	n.assigned++
	return netip.AddrPortFrom(ip, uint16(firstEphemeral+n.assigned%ephemeralPorts))
}

func parse(network, address string) (netip.AddrPort, error) {
	if !strings.HasPrefix(network, "tcp") {
		return netip.AddrPort{}, net.UnknownNetworkError(network)
	}
	if port, ok := strings.CutPrefix(address, "localhost:"); ok {
		address = net.JoinHostPort(Loopback.String(), port)
	}

	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return addr, fmt.Errorf("memnet needs an IP address and a port: %w", err)
	}
	return addr, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}
