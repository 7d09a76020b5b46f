package mesh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
)

// Peer is another member: the connections with it, and the requests that wait for its responses. They
// belong to the Peer and not to a connection, because a request and its response may use different ones.
type Peer struct {
	mesh     *Mesh
	id       uint64
	idString string // id as metrics and logs show it

	sent, received                prometheus.Counter // bytes
	sendFailures, receiveFailures prometheus.Counter // messages
	roundTrips                    prometheus.Observer
	drift                         prometheus.Gauge
	activeHandlers                atomic.Int32  // its calls that are being handled
	appeared                      chan struct{} // signaled when it dials this member while it has no connection

	mu             sync.Mutex
	urls           []string
	stopDial       context.CancelFunc // nil: not dialled
	stopGrace      context.CancelFunc // ends the grace of a former peer; nil: none
	removed        bool
	in, out        *session  // control connections: dialled by the peer, dialled by us
	progress       time.Time // see BulkProgress
	instance       string
	starts         string
	level          peerLevel
	connectedSince time.Time
	// duplicateSince is the time at which the peer began to refuse this process because of another
	// one under its id; zero: it does not.
	duplicateSince time.Time
	lastErr        error
	failureLog     loglimit.Lines // limits the log lines about the current outage
	connectLog     loglimit.Lines
	driftLog       loglimit.Lines
	rtt            time.Duration
	skew           time.Duration
	pending        map[uint64]*pendingRequest
	calls          int // pending requests that count toward maxCalls
}

func newPeer(m *Mesh, id uint64) *Peer {
	p := &Peer{mesh: m, id: id, idString: fmt.Sprintf("%x", id), pending: map[uint64]*pendingRequest{}}
	p.appeared = make(chan struct{}, 1)
	m.metrics.addPeer(p)
	return p
}

// ID is the member's id.
func (p *Peer) ID() uint64 { return p.id }

// String is the member's id as logs and metrics show it.
func (p *Peer) String() string { return p.idString }

// Connected reports whether a frame to the peer has a connection to travel on.
func (p *Peer) Connected() bool { return p.route() != nil }

func (p *Peer) listed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopDial != nil
}

// hasInbound reports whether the peer has a connection to us.
func (p *Peer) hasInbound() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.in != nil
}

// hasOutbound reports whether we have a connection to the peer.
func (p *Peer) hasOutbound() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out != nil
}

// dialAt dials urls, unless it does already. A connection to other URLs stays until the
// new one replaces it.
func (p *Peer) dialAt(urls []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopDial != nil && slices.Equal(p.urls, urls) {
		return
	}
	if p.stopDial != nil {
		p.stopDial()
	}
	if p.stopGrace != nil {
		p.stopGrace()
		p.stopGrace = nil
	}

	p.urls = slices.Clone(urls)
	ctx, cancel := context.WithCancel(p.mesh.ctx)
	p.stopDial = cancel
	p.mesh.wg.Go(func() { p.dialLoop(ctx, urls) })
}

// close ends the dialling and all connections.
func (p *Peer) close() {
	p.mu.Lock()
	p.removed = true
	if p.stopDial != nil {
		p.stopDial()
	}
	if p.stopGrace != nil {
		p.stopGrace()
	}
	in, out := p.in, p.out
	p.mu.Unlock()

	for _, s := range []*session{in, out} {
		if s != nil {
			s.close(errNotListed)
		}
	}
	p.mesh.metrics.removePeer(p)
}

// recordFailure records err as the peer's last error. It logs it at once, and then with backoff while it
// repeats.
func (p *Peer) recordFailure(err error) {
	p.setLastError(err)
	if p.mesh.ctx.Err() != nil {
		return
	}
	if suppressed, ok := p.failureLog.Due(stableText(err), 1, time.Now()); ok {
		p.logFailure(err, suppressed)
	}
}

// startGrace is how long after this member's start its peers may still be starting too.
const startGrace = 5 * time.Second

// mayBeStarting reports whether a peer's port is closed, or declines handshakes like that of a host that is
// not a member yet, or whether the check of its certificate says so.
func mayBeStarting(err error) bool {
	if errors.As(err, new(interface{ Starting() })) {
		return true
	}

	op, ok := errors.AsType[*net.OpError](err)
	declined := ok && op.Op == "remote error"
	return declined || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
}

func (p *Peer) logFailure(err error, suppressed int) {
	newEvent := p.mesh.cfg.Log.Warn
	if time.Since(p.mesh.created) < startGrace && mayBeStarting(err) {
		newEvent = p.mesh.cfg.Log.Info
	}
	event := newEvent().Func(logging.Member("remote-peer-id", p.id)).Err(err)
	if suppressed > 0 {
		event = event.Int("repeated", suppressed)
	}
	event.Msg("connection with peer failed")
}

// recordClose records why a connection closed. It does not log a close by the peer, because the peer is dialed
// again at once, and a failure of that is logged.
func (p *Peer) recordClose(cause error, disconnected bool) {
	p.setLastError(cause)
	if p.mesh.ctx.Err() != nil || !disconnected || errors.Is(cause, errClosedByPeer) {
		return
	}
	if suppressed, ok := p.failureLog.Due("ended", 1, time.Now()); ok {
		p.logFailure(cause, suppressed)
	}
}

func (p *Peer) setLastError(err error) {
	p.mu.Lock()
	p.lastErr = err
	p.mu.Unlock()
	p.mesh.notifyChanged()
}

// logConnected logs that a disconnected peer has connected. The next failure is logged at once again, unless
// the peer is flapping.
func (p *Peer) logConnected(direction string) {
	suppressed, ok := p.connectLog.Due("", flapThreshold, time.Now())
	if !ok {
		return
	}
	p.failureLog.Reset()
	event := p.mesh.cfg.Log.Info().Func(logging.Member("remote-peer-id", p.id)).Str("direction", direction)
	if suppressed > 0 {
		event = event.Int("repeated", suppressed)
	}
	event.Msg("established connection with peer")
}

// flapThreshold is how often a peer may reconnect within a minute before that is only counted, and not logged.
const flapThreshold = 10

// route returns the control connection that a frame to the peer travels on: the one that the peer
// dialled or, only while there is none, the one that we dialled.
func (p *Peer) route() *session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.routeLocked()
}

func (p *Peer) routeLocked() *session {
	if p.in != nil {
		return p.in
	}
	return p.out
}

// send queues f on the peer's connection, waiting for room until ctx ends. An
// error is definite: f was not and will not be sent.
func (p *Peer) send(ctx context.Context, l Lane, f *outFrame) error {
	for {
		s, err := p.awaitRoute(ctx, l)
		if err != nil {
			f.release()
			p.sendFailures.Inc()
			return err
		}
		err = s.send(ctx, l, f)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errSessionClosed) {
			p.sendFailures.Inc()
			return err
		}
		p.detach(s, s.closeCause()) // then retry on the peer's other connection, if any
	}
}

// sendOrDrop queues f if there is room, and drops it otherwise. It does not wait for a bulk connection.
func (p *Peer) sendOrDrop(l Lane, f *outFrame) bool {
	if s, _ := p.routeLane(l); s != nil {
		if queued, _ := s.enqueue(l, f); queued {
			return true
		}
	}
	f.release()
	p.sendFailures.Inc()
	return false
}

// trySend queues f if send would not have to wait.
func (p *Peer) trySend(l Lane, f *outFrame) bool {
	s, opening := p.routeLane(l)
	if s == nil || opening != nil {
		return false
	}
	queued, _ := s.enqueue(l, f)
	return queued
}

func (p *Peer) unreachableError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lastErr == nil {
		return fmt.Errorf("%w: %s", ErrUnreachable, p.idString)
	}
	return fmt.Errorf("%w: %s: %w", ErrUnreachable, p.idString, p.lastErr)
}

func (p *Peer) recordRoundTrip(trip, skew time.Duration) {
	p.roundTrips.Observe(trip.Seconds())
	p.mu.Lock()
	p.rtt = trip
	p.skew = skew
	p.mu.Unlock()
	p.checkClock(trip, skew)
}

func (p *Peer) status() PeerStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	status := PeerStatus{
		ID: p.id, URLs: slices.Clone(p.urls), Instance: p.instance, Starts: p.starts, Level: p.level.highest, StatesLevel: p.level.stated,
		Inbound: p.in != nil, Outbound: p.out != nil, Addr: p.addrLocked(),
		Since: p.connectedSince, LastError: p.lastErr, RTT: p.rtt, Skew: p.skew,
	}
	if p.out == nil {
		return status
	}

	status.Target = p.out.target
	status.Hint = p.out.hint
	_, isTCP := p.out.raw.RemoteAddr().(*net.TCPAddr) // otherwise Addr is that of the inbound connection
	if _, ok := hintable(status.Target); ok && isTCP {
		status.Verified = status.Addr
	}
	return status
}

func (p *Peer) addrLocked() netip.Addr {
	for _, s := range []*session{p.out, p.in} {
		if s == nil {
			continue
		}
		if tcp, ok := s.raw.RemoteAddr().(*net.TCPAddr); ok {
			return tcp.AddrPort().Addr().Unmap().WithZone("")
		}
	}
	return netip.Addr{}
}
