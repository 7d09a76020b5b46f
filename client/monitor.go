package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/dnswait"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// Monitor records what happens to the connections of one client. etcd's client retries
// until a call times out, and then reports only the timeout.
type Monitor struct {
	expected int // number of endpoints
	hints    hints
	// viable is canceled, along with all calls, if no connection has ever succeeded and every endpoint
	// has failed permanently.
	viable context.Context
	cancel context.CancelFunc
	// warn reports that a previously connected client is now rejected. It may be nil.
	warn func(error)

	mu            sync.Mutex
	everConnected bool
	warned        bool           // since the last connection
	lastRetried   string         // the last server error that caused a retry
	lastCoded     *problem.Fixed // the same, if it is one of conclave's own
	byAddress     map[string]*endpointState
	// byConn holds each dialed connection until its handshake.
	byConn map[net.Conn]*endpointState
}

type endpointState struct {
	up        bool   // the server has responded with HTTP/2
	listening bool   // a dial has succeeded
	cause     *cause // why it is down; nil if unknown
	lookup    dnswait.Lookup
}

// cause is the reason for a connection failure, and its remedy.
type cause struct {
	reason, hint string
	permanent    bool // retrying does not help
	provisional  bool // describes only the progress of an attempt
	closed       bool // see UnreachableError
	mayBeRevoked bool // see UnreachableError
	otherCA      bool // see UnreachableError
	caRejected   bool // the server does not trust the CA of the client certificate
}

func newMonitor(endpoints []string, h hints) *Monitor {
	m := &Monitor{
		expected: len(slices.Compact(slices.Sorted(slices.Values(endpoints)))), hints: h,
		byAddress: map[string]*endpointState{}, byConn: map[net.Conn]*endpointState{},
	}
	m.viable, m.cancel = context.WithCancel(context.Background())
	return m
}

// options make grpc connect with dial and creds, and make calls report why they failed. They
// override those that etcd's client sets.
func (m *Monitor) options(dial DialFunc, creds credentials.TransportCredentials) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return m.dial(ctx, dial, address) }),
		grpc.WithTransportCredentials(&monitoredCredentials{TransportCredentials: creds, monitor: m}),
		grpc.WithChainUnaryInterceptor(m.unary),
		grpc.WithChainStreamInterceptor(m.stream),
	}
}

// recordResult records that a connection works (failure is nil), or why not. A provisional cause does
// not replace a definite one.
func (m *Monitor) recordResult(endpoint *endpointState, failure *cause) {
	m.mu.Lock()
	defer m.mu.Unlock()

	endpoint.up = failure == nil
	m.everConnected = m.everConnected || endpoint.up
	hasDefinite := endpoint.cause != nil && !endpoint.cause.provisional
	if failure == nil || !failure.provisional || !hasDefinite {
		endpoint.cause = failure
	}

	permanent := 0
	connected := false
	for _, other := range m.byAddress {
		connected = connected || other.up
		if other.cause != nil && other.cause.permanent {
			permanent++
		}
	}

	switch {
	case connected:
		m.warned = false
	case !m.everConnected && permanent >= m.expected:
		m.cancel()
	case m.everConnected && permanent > 0 && !m.warned && m.warn != nil:
		// etcd's client resumes streams silently. It keeps retrying, because the rejection may end, for
		// example when a member has caught up with a new CA.
		m.warned = true
		_, down, hint := m.summary(true)
		m.warn(&UnreachableError{state: "cannot reconnect to " + strings.Join(down, ", "), Hint: strings.Join(hint, "; ")})
	}
}

func (m *Monitor) dial(ctx context.Context, dial DialFunc, address string) (net.Conn, error) {
	m.mu.Lock()
	endpoint := m.byAddress[address]
	if endpoint == nil {
		endpoint = &endpointState{}
		m.byAddress[address] = endpoint
	}
	m.mu.Unlock()

	m.recordResult(endpoint, dialing)
	network := "tcp"
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		network, address = "unix", strings.TrimPrefix(path, "//")
	}
	conn, err := dial(endpoint.lookup.Watch(ctx), network, address)
	if err != nil {
		m.recordResult(endpoint, m.hints.dialFailed(address, err))
		return nil, err
	}

	m.recordResult(endpoint, unresponsive)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.byConn[conn] = endpoint
	endpoint.listening = true
	return conn, nil
}

// monitoredCredentials record the result of a handshake, and monitor the connection after it.
type monitoredCredentials struct {
	credentials.TransportCredentials
	monitor *Monitor
}

func (n *monitoredCredentials) Clone() credentials.TransportCredentials {
	return &monitoredCredentials{TransportCredentials: n.TransportCredentials.Clone(), monitor: n.monitor}
}

func (n *monitoredCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	n.monitor.mu.Lock()
	endpoint := n.monitor.byConn[raw]
	delete(n.monitor.byConn, raw)
	n.monitor.mu.Unlock()

	conn, info, err := n.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if endpoint == nil {
		return conn, info, err
	}
	if err != nil {
		n.monitor.recordResult(endpoint, n.monitor.hints.handshakeFailed(err))
		return conn, info, err
	}
	return &monitoredConn{Conn: conn, monitor: n.monitor, endpoint: endpoint, classified: make(chan struct{})}, info, nil
}

// monitoredConn records whether a server responds with HTTP/2, and when it disconnects. Only one
// goroutine of grpc reads from it.
type monitoredConn struct {
	net.Conn
	monitor  *Monitor
	endpoint *endpointState
	first    []byte // the bytes received before classification
	known    bool
	// classified is closed when known is set.
	classified chan struct{}
}

// alertTimeout is how long a failed write waits for the server's TLS alert to be read.
const alertTimeout = time.Second

// Write fails at once if a TLS server has refused the client's certificate, and grpc then
// closes the connection. Until then the server's reason can still be read.
func (n *monitoredConn) Write(b []byte) (int, error) {
	size, err := n.Conn.Write(b)
	if err != nil {
		select {
		case <-n.classified:
		case <-time.After(alertTimeout):
		}
	}
	return size, err
}

// sniffLength is the number of bytes that identify the server: a status line of HTTP/1 with its
// code.
const sniffLength = 12

func (n *monitoredConn) Read(b []byte) (int, error) {
	size, err := n.Conn.Read(b)
	switch {
	case !n.known:
		n.first = append(n.first, b[:min(size, sniffLength)]...)
		if len(n.first) >= sniffLength || speaksHTTP2(n.first) || err != nil {
			n.known = true
			n.monitor.recordResult(n.endpoint, n.monitor.hints.classify(n.first, err))
			close(n.classified)
		}
	case err != nil:
		n.monitor.recordResult(n.endpoint, disconnected)
	}
	return size, err
}

func (m *Monitor) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	viable, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.viable, cancel)()
	return m.explain(ctx, invoke(viable, method, req, reply, cc, opts...))
}

// stream gives up only while opening a stream. etcd's client resumes an established one.
func (m *Monitor) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	viable, cancel := context.WithCancel(ctx)
	detach := context.AfterFunc(m.viable, cancel)
	stream, err := open(viable, desc, cc, method, opts...)
	detach()
	if err != nil {
		cancel()
		return nil, m.explain(ctx, err)
	}
	context.AfterFunc(ctx, cancel) // the stream needs its context until then
	return stream, nil
}

// explain adds the state of the connections to the error of a call that timed out or was given up.
func (m *Monitor) explain(ctx context.Context, err error) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	u := &UnreachableError{}
	switch code := status.Code(err); {
	case code == codes.Unavailable:
		m.recordError(err)
		return err
	case code == codes.DeadlineExceeded:
		u.cause = context.DeadlineExceeded
		if errcode.Find(err) != nil { // the deadline was the server's
			m.recordError(err)
		}
	case code != codes.Canceled || ctx.Err() != nil || m.viable.Err() == nil: // not canceled by cancel
		return err
	}
	return m.describe(u, err)
}

func (m *Monitor) recordError(err error) {
	m.lastRetried = status.Convert(err).Message()
	m.lastCoded = errcode.Find(err)
}

// explainRetries does the same for the final error of a command. If the deadline passes while etcd's
// client waits between two attempts, no interceptor sees the error.
func (m *Monitor) explainRetries(err error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, explained := errors.AsType[*UnreachableError](err)
	timedOut := errors.Is(err, context.DeadlineExceeded) || status.Convert(err).Message() == NoRelay
	if explained || m.lastRetried == "" || !timedOut {
		return err
	}
	return m.describe(&UnreachableError{cause: err}, err)
}

// describe completes u with the state of the connections. It returns err if nothing is known.
func (m *Monitor) describe(u *UnreachableError, err error) error {
	up, down, hint := m.summary(false)
	m.classify(u)

	switch {
	case len(up) > 0:
		u.connected = true
		u.Unanswered = m.lastRetried == ""
		u.last = m.lastCoded
		u.state = strings.Join(up, ", ") + " did not respond in time"
		if m.lastRetried != "" {
			u.state += "; last error: " + m.lastRetried
		}
		if len(down) > 0 {
			u.state += "; cannot connect to " + strings.Join(down, ", ")
		}
		switch {
		case m.lastRetried == NoRelay:
			u.Hint = noRelayHint
		case m.lastCoded == nil:
			u.Hint = NoLeaderHint
		}
	case len(down) > 0:
		u.state = "cannot connect to " + strings.Join(down, ", ")
		u.Hint = strings.Join(hint, "; ")
	default:
		return err
	}
	return u
}

// Rejection returns the reason why reachable servers do not serve this client, such as a missing
// certificate; nil if unknown.
func (m *Monitor) Rejection() *UnreachableError {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, endpoint := range m.byAddress {
		if endpoint.up || !endpoint.listening || endpoint.cause == nil || endpoint.cause.provisional {
			return nil
		}
	}

	_, down, hint := m.summary(false)
	if len(down) == 0 {
		return nil
	}
	u := &UnreachableError{state: "cannot connect to " + strings.Join(down, ", "), Hint: strings.Join(hint, "; ")}
	m.classify(u)
	return u
}

// classify records in u how connections have failed.
func (m *Monitor) classify(u *UnreachableError) {
	mismatches := 0
	permanent := 0
	for _, endpoint := range m.byAddress {
		if endpoint.up || endpoint.cause == nil {
			continue
		}
		u.Disconnected = true
		u.Closed = u.Closed || endpoint.cause.closed
		u.MayBeRevoked = u.MayBeRevoked || endpoint.cause.mayBeRevoked
		u.OtherCA = u.OtherCA || endpoint.cause.otherCA
		if endpoint.cause.otherCA || endpoint.cause.caRejected {
			mismatches++
		}
		if endpoint.cause.permanent {
			permanent++
		}
	}
	u.Permanent = permanent >= m.expected
	u.lockedOut = mismatches > max(m.expected, len(m.byAddress))/2
}

// summary lists the connected addresses, the failed ones with their causes, and the hints for
// those.
func (m *Monitor) summary(onlyPermanent bool) (up, down, hint []string) {
	for _, address := range slices.Sorted(maps.Keys(m.byAddress)) {
		switch endpoint := m.byAddress[address]; {
		case endpoint.up:
			up = append(up, address)
		case endpoint.cause != nil && (endpoint.cause.permanent || !onlyPermanent):
			failure := endpoint.cause
			if err := endpoint.lookup.Err(); err != nil && failure == dialing {
				failure = m.hints.dialFailed(address, err)
			}

			down = append(down, fmt.Sprintf("%s (%s)", address, failure.reason))
			if failure.hint != "" && !slices.Contains(hint, failure.hint) {
				hint = append(hint, failure.hint)
			}
		}
	}
	return up, down, hint
}
