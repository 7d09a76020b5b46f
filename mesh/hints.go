package mesh

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// kindLocate asks a member at which IP address it is connected to another one. The request is that member's ID.
// The response is the address, or empty.
const kindLocate Kind = 72

const (
	// hintInterval is how often hints are tried while a connection to a host name is pending.
	hintInterval = 250 * time.Millisecond
	// locateTimeout bounds the wait for the other members' hints, and hintTimeout the TCP connection to each.
	locateTimeout, hintTimeout = 500 * time.Millisecond, time.Second
	// maxHints bounds the addresses of open connections that one round tries.
	maxHints = 3
)

// Hint describes a connection to a peer whose host name does not lead to it.
type Hint struct {
	// Named is the host:port of its URL, and Addr is the one that was dialed instead.
	Named, Addr string
	Since       time.Time
}

// hintable returns the host:port of a peer URL, if hints apply to it: it has a host name, and uses TLS.
func hintable(target string) (named string, ok bool) {
	network, named, secure, err := parsePeerURL(target)
	if err != nil || network != "tcp" || !secure {
		return "", false
	}
	_, err = netip.ParseAddrPort(named)
	return named, err != nil // a host name does not parse as an IP address
}

// dialHintsInBackground follows hints until stop is called. An old address often drops packets, so a connection to it
// takes seconds to fail. stop waits, because two concurrent hellos could each replace the other's session.
func (p *Peer) dialHintsInBackground(ctx context.Context, target string) (stop func()) {
	if _, ok := hintable(target); !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var following sync.WaitGroup
	following.Go(func() {
		for wait.For(ctx, hintInterval) {
			p.dialHints(ctx, target, netip.Addr{})
		}
	})
	return func() {
		cancel()
		following.Wait()
	}
}

// wasReached reports whether a failed dial has found a process of this peer, so that its name is not out of date.
func (p *Peer) wasReached(err error) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && (refused.Peer.From == p.id || errors.Is(err, ErrDuplicate))
}

// failedAddr returns the address at which a dial has failed. It is invalid if the error has none.
func failedAddr(err error) netip.Addr {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		if tcp, ok := op.Addr.(*net.TCPAddr); ok {
			return tcp.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

// needsOutbound reports whether there is no outbound session, its hint is for a former URL, or one of its
// certificates is about to expire.
func (p *Peer) needsOutbound() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.out == nil {
		return true
	}
	if p.out.hint.Addr != "" && !slices.Contains(p.urls, p.out.target) {
		return true
	}
	return !p.out.renewAt.IsZero() && !time.Now().Before(p.out.renewAt)
}

// dialHints tries each hinted address if an outbound session is needed, except the one to which the name has just
// led. It ignores failures and refusals, because a copy may answer there.
func (p *Peer) dialHints(ctx context.Context, target string, tried netip.Addr) {
	named, ok := hintable(target)
	if !ok || !p.needsOutbound() {
		return
	}
	_, port, _ := net.SplitHostPort(named)
	for _, ip := range p.hints(ctx) {
		if ip == tried {
			continue
		}

		hint := Hint{Named: named, Addr: net.JoinHostPort(ip.String(), port), Since: time.Now()}
		if p.dialHint(ctx, target, hint) == nil {
			p.mesh.cfg.Log.Info().Func(logging.Member("remote-peer-id", p.id)).Str("peer-url", target).Str("address", hint.Addr).
				Msg("connected to peer by its IP address, because its host name does not lead to it")
			return
		}
	}
}

func (p *Peer) dialHint(ctx context.Context, target string, hint Hint) error {
	_, err := p.mesh.dialControl(ctx, p, dialPlan{target: target, via: byScheme, connect: p.mesh.hintDialer(hint), hint: hint})
	return err
}

func (m *Mesh) hintDialer(hint Hint) dialFunc {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, hintTimeout)
		defer cancel()
		return m.cfg.Dial(ctx, network, hint.Addr)
	}
}

// hints returns the addresses at which this member and the others are connected to the peer, and then the
// remembered one.
func (p *Peer) hints(ctx context.Context) (hints []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()

	peers := p.mesh.Peers()
	found := make([]netip.Addr, len(peers))
	var lookups sync.WaitGroup
	for i, other := range peers {
		if other.ID == p.id {
			found[i] = other.Addr
		} else if via := p.mesh.Peer(other.ID); via != nil && via.listed() {
			lookups.Go(func() { found[i] = via.locate(ctx, p.id) })
		}
	}
	lookups.Wait()

	for _, ip := range found {
		// Loopback and link-local addresses mean something else on each host.
		if ip.IsGlobalUnicast() && !slices.Contains(hints, ip) {
			hints = append(hints, ip)
		}
	}
	return p.addRemembered(hints[:min(len(hints), maxHints)])
}

// addRemembered accepts a loopback address too, because this host has dialed it itself.
func (p *Peer) addRemembered(hints []netip.Addr) []netip.Addr {
	if p.mesh.cfg.Remembered == nil {
		return hints
	}

	ip := p.mesh.cfg.Remembered(p.id)
	routable := ip.IsGlobalUnicast() || ip.IsLoopback()
	if !routable || slices.Contains(hints, ip) {
		return hints
	}
	return append(hints, ip)
}

// locate asks this peer for the address of another one. The result is invalid if it has none.
func (p *Peer) locate(ctx context.Context, id uint64) netip.Addr {
	if p.route() == nil {
		return netip.Addr{}
	}
	answer, err := p.mesh.Call(ctx, p.id, kindLocate, binary.BigEndian.AppendUint64(nil, id))
	if err != nil {
		return netip.Addr{}
	}

	ip, _ := netip.AddrFromSlice(answer)
	return ip
}

// handleLocate is the QuickHandler of kindLocate.
func (m *Mesh) handleLocate(_ uint64, payload []byte) ([]byte, bool) {
	if len(payload) != 8 {
		return nil, true
	}
	p := m.Peer(binary.BigEndian.Uint64(payload))
	if p == nil {
		return nil, true
	}
	return p.status().Addr.AsSlice(), true
}
