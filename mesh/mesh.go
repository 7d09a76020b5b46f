package mesh

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// alpn is the TLS application protocol of sessions between members.
const alpn = "conclave-peer/1"

const (
	// closeFlushTimeout is how long a closing Mesh waits for queued frames to be sent.
	closeFlushTimeout = 200 * time.Millisecond
	// MaxPeers bounds the members that a Mesh remembers only because they connected to it. It applies even
	// without Config.Admit.
	MaxPeers = 256
)

// Mesh holds the sessions between this member and its peers, which carry all traffic on the peer port.
type Mesh struct {
	created         time.Time
	cfg             Config
	times           Times
	metrics         *metrics
	start           time.Time
	nonce           uint64 // of this process
	lastID          atomic.Uint64
	unidentifiedLog loglimit.Keys
	http            *httpServer
	halfOpen        halfOpen
	old             oldSockets
	removed         atomic.Pointer[func(id uint64) bool] // see KnowRemoved; may be nil
	duplicate       chan error                           // room for one

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	keepaliveMu sync.Mutex
	keptAlive   map[*session]struct{} // open connections; nil before the first

	mu          sync.Mutex
	closed      bool
	peers       map[uint64]*Peer
	peerURLs    map[uint64][]string // by the last SetPeers
	handle      map[Kind]Handler
	handleQuick map[Kind]QuickHandler
	changed     chan struct{}
}

// New makes a mesh without peers or listeners.
func New(cfg Config) *Mesh {
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{KeepAlive: 15 * time.Second}).DialContext
	}

	m := &Mesh{
		created:     time.Now(),
		cfg:         cfg,
		times:       cfg.Times.withDefaults(cfg.ElectionTimeout),
		metrics:     newMetrics(cfg.Registry, cfg.Self),
		start:       time.Now(),
		nonce:       randomID(),
		duplicate:   make(chan error, 1),
		peers:       map[uint64]*Peer{},
		handle:      map[Kind]Handler{},
		handleQuick: map[Kind]QuickHandler{},
		changed:     make(chan struct{}),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())

	// Request IDs start at a random number, so that a response for an earlier process of this member matches
	// no request of this one.
	m.lastID.Store(randomID())
	m.HandleQuickly(kindLocate, m.handleLocate)
	m.http = newHTTPServer(m)
	return m
}

func randomID() uint64 {
	var seed [8]byte
	rand.Read(seed[:]) // never fails: crypto/rand ends the process instead
	return binary.BigEndian.Uint64(seed[:])
}

// Serve accepts connections on ln until Close, which closes ln. It returns at
// once; several listeners may be served.
func (m *Mesh) Serve(ln net.Listener) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		ln.Close()
		return
	}
	m.wg.Go(func() { m.acceptLoop(ln) })
}

// SetPeers names the members to dial and their peer URLs. A member whose URLs changed is dialed again, and
// keeps its connections until that succeeds. A member that is no longer named is not dialed. If it was
// removed, its connections close after Times.Grace: see KnowRemoved.
func (m *Mesh) SetPeers(peers map[uint64][]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setPeersLocked(maps.Clone(peers))
}

// Redial repeats the last SetPeers. Call it when the results of Config.Addresses have changed.
func (m *Mesh) Redial() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setPeersLocked(m.peerURLs)
}

func (m *Mesh) setPeersLocked(peers map[uint64][]string) {
	if m.closed {
		return
	}

	m.peerURLs = peers
	for id, p := range m.peers {
		if _, ok := peers[id]; !ok {
			m.unlistLocked(p)
		}
	}

	for id, urls := range peers {
		if id != m.cfg.Self {
			if m.cfg.Addresses != nil {
				urls = m.cfg.Addresses(id, urls)
			}
			m.peerLocked(id).dialAt(urls)
		}
	}
}

// Peer returns a member that SetPeers named or that has connected, otherwise nil.
func (m *Mesh) Peer(id uint64) *Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[id]
}

func (m *Mesh) getOrCreatePeer(id uint64) (*Peer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, refuse(conclavepb.PeerRefusal_CLOSING, "this member is shutting down")
	}
	if m.peers[id] == nil && len(m.peers) >= MaxPeers {
		m.dropUnlistedLocked()
		if len(m.peers) >= MaxPeers {
			return nil, refuse(conclavepb.PeerRefusal_NOT_ADMITTED, "too many members are connected")
		}
	}
	return m.peerLocked(id), nil
}

// dropUnlistedLocked forgets members that connected earlier, are not connected, and were
// never named by SetPeers.
func (m *Mesh) dropUnlistedLocked() {
	for id, p := range m.peers {
		if s := p.status(); !p.listed() && !s.Inbound && !s.Outbound {
			delete(m.peers, id)
			p.close()
		}
	}
}

func (m *Mesh) peerLocked(id uint64) *Peer {
	p, ok := m.peers[id]
	if !ok {
		p = newPeer(m, id)
		m.peers[id] = p
	}
	return p
}

// Close ends all listeners, connections, handlers and goroutines, and returns
// when they have ended. It waits up to 200 ms for queued frames to be sent.
func (m *Mesh) Close() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.cancel()
	m.http.close()
	m.wg.Wait()
}
