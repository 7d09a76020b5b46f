package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/mesh"
)

// faultNet connects meshes in memory, and breaks the links between them, each direction
// separately. Faults affect whole frames, pings included.
type faultNet struct {
	mu         sync.Mutex
	rng        *rand.Rand
	listeners  map[string]*memListener
	links      map[[2]uint64]linkFault
	limits     mesh.Times
	election   time.Duration          // of the meshes that are started next
	conns      map[*memConn][2]uint64 // the dialling ends, with the ids of both members
	poweredOff map[uint64]bool        // hosts that lost their power
	// injectors sends a frame on the newest connection in a direction. kept has the frames that
	// repeat may send again.
	injectors   map[[2]uint64]func([]byte)
	savedFrames map[[2]uint64][][]byte
	// filter returns false to lose a frame. It may be nil. The lock is held when it is set.
	filter func(from, to uint64, raw []byte) bool
}

// linkFault has the faults that frames meet in one direction.
type linkFault struct {
	cut    bool
	drop   float64       // share of frames lost
	replay float64       // share of frames sent again later
	delay  time.Duration // the longest; also reorders
}

func newFaultNet(seed int64) *faultNet {
	return &faultNet{
		rng:         rand.New(rand.NewSource(seed)),
		election:    time.Second,
		listeners:   map[string]*memListener{},
		links:       map[[2]uint64]linkFault{},
		conns:       map[*memConn][2]uint64{},
		poweredOff:  map[uint64]bool{},
		injectors:   map[[2]uint64]func([]byte){},
		savedFrames: map[[2]uint64][][]byte{},
	}
}

// set changes the faults of one direction.
func (n *faultNet) set(from, to uint64, fault linkFault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[[2]uint64{from, to}] = fault
}

// cut breaks both directions between a and b.
func (n *faultNet) cut(a, b uint64) {
	n.set(a, b, linkFault{cut: true})
	n.set(b, a, linkFault{cut: true})
}

func (n *faultNet) isolate(id uint64, others ...uint64) {
	for _, other := range others {
		if other != id {
			n.cut(id, other)
		}
	}
}

func (n *faultNet) heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.links)
}

// hook returns the interceptor that applies the link faults to the frames that a member sends.
func (n *faultNet) hook(from uint64) mesh.Interceptor {
	return func(to uint64, raw []byte, inject func([]byte)) bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.filter != nil && !n.filter(from, to, raw) {
			return false
		}
		n.saveFrame([2]uint64{from, to}, raw, inject)

		fault, ok := n.links[[2]uint64{from, to}]
		if !ok {
			return true
		}
		if fault.cut || n.rng.Float64() < fault.drop {
			return false
		}

		if n.rng.Float64() < fault.replay {
			duplicate := slices.Clone(raw)
			time.AfterFunc(time.Duration(n.rng.Int63n(int64(time.Second))), func() { inject(duplicate) })
		}
		if fault.delay > 0 {
			delayed := slices.Clone(raw)
			time.AfterFunc(time.Duration(n.rng.Int63n(int64(fault.delay))), func() { inject(delayed) })
			return false
		}
		return true
	}
}

// maxSavedFrames bounds the number of frames kept for each direction.
const maxSavedFrames = 16

// saveFrame saves one frame in eight for repeat, and replaces a random one when the list is full. The caller holds the lock.
func (n *faultNet) saveFrame(link [2]uint64, raw []byte, inject func([]byte)) {
	n.injectors[link] = inject
	if n.rng.Intn(8) > 0 {
		return
	}
	kept := append(n.savedFrames[link], slices.Clone(raw))
	if len(kept) > maxSavedFrames {
		kept[n.rng.Intn(maxSavedFrames)] = kept[maxSavedFrames]
		kept = kept[:maxSavedFrames]
	}
	n.savedFrames[link] = kept
}

// replayFrames sends old frames of that direction again, perhaps over other connections and from an
// earlier process.
func (n *faultNet) replayFrames(from, to uint64) {
	n.mu.Lock()
	link := [2]uint64{from, to}
	inject := n.injectors[link]
	var frames [][]byte
	for _, raw := range n.savedFrames[link] {
		frames = append(frames, slices.Clone(raw))
	}
	n.mu.Unlock()

	for _, raw := range frames {
		inject(raw)
	}
}

// reset closes all connections between a and b, as a router does that restarts. 0 stands for
// every member.
func (n *faultNet) reset(a, b uint64) {
	n.mu.Lock()
	var ends []*memConn
	for c, link := range n.conns {
		if c.closed() {
			delete(n.conns, c)
			continue
		}
		x, y := link[0], link[1]
		if (a == 0 || a == x || a == y) && (b == 0 || b == x || b == y) {
			ends = append(ends, c)
		}
	}
	n.mu.Unlock()

	for _, c := range ends {
		c.Close()
	}
}

// powerOff silences the connections of a member, as if its host lost its power. The peers do not
// learn that the connections are closed.
func (n *faultNet) powerOff(id uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.poweredOff[id] = true
	for c, link := range n.conns {
		if link[0] == id || link[1] == id {
			c.blackhole(link[0] == id)
		}
	}
}

// startMesh starts a mesh whose peer URL is memURL(id).
func (n *faultNet) startMesh(id uint64, log zerolog.Logger) *Mesh {
	m, _ := n.startProcess(id, log, n.hook(id))
	return m
}

// startProcess starts a mesh whose peer URL is memURL(id), and whose frames pass through hook. The port is open until down is called.
func (n *faultNet) startProcess(id uint64, log zerolog.Logger, hook mesh.Interceptor) (m *Mesh, down func()) {
	m = NewMesh(mesh.Config{
		Self: id, ClusterID: 0xc1, Instance: fmt.Sprintf("instance-%x", id),
		ElectionTimeout: n.election, Log: log, Times: n.limits,
		Dial: n.dial(id), Intercept: hook,
	})

	ln := &memListener{net: n, addr: memAddr(id), conns: make(chan net.Conn), done: make(chan struct{})}
	n.mu.Lock()
	n.listeners[ln.addr] = ln
	delete(n.poweredOff, id)
	n.mu.Unlock()
	m.Serve(ln)

	return m, func() {
		n.mu.Lock()
		if n.listeners[ln.addr] == ln {
			delete(n.listeners, ln.addr)
		}
		n.mu.Unlock()
		ln.Close()
	}
}

func memAddr(id uint64) string { return fmt.Sprintf("member-%x:2380", id) }
func memURL(id uint64) string  { return "http://" + memAddr(id) }

// memPeers returns the peers of self among ids, for SetPeers.
func memPeers(self uint64, ids ...uint64) map[uint64][]string {
	peers := map[uint64][]string{}
	for _, id := range ids {
		if id != self {
			peers[id] = []string{memURL(id)}
		}
	}
	return peers
}

func (n *faultNet) dial(from uint64) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		n.mu.Lock()
		ln := n.listeners[addr]
		var to uint64
		fmt.Sscanf(addr, "member-%x:", &to)
		broken := n.poweredOff[to] || n.links[[2]uint64{from, to}].cut || n.links[[2]uint64{to, from}].cut
		n.mu.Unlock()

		if broken {
			return nil, errors.New("no route")
		}
		if ln == nil {
			return nil, syscall.ECONNREFUSED
		}

		client, server := memPipe(fmt.Sprintf("member-%x:1", from), addr)
		n.mu.Lock()
		n.conns[client] = [2]uint64{from, to}
		n.mu.Unlock()

		select {
		case ln.conns <- server:
			return client, nil
		case <-ln.done:
			return nil, syscall.ECONNREFUSED
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

type memListener struct {
	net   *faultNet
	addr  string
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *memListener) Addr() net.Addr { return memAddress(l.addr) }

type memAddress string

func (a memAddress) Network() string { return "mem" }
func (a memAddress) String() string  { return string(a) }

// memPipe is a connection in memory with a send buffer, like a TCP connection.
func memPipe(a, b string) (dialled, accepted *memConn) {
	forward, backward := newMemHalf(), newMemHalf()
	return &memConn{r: backward, w: forward, local: a, remote: b}, &memConn{r: forward, w: backward, local: b, remote: a}
}

// memHalf is one direction. Every change wakes all waiters.
type memHalf struct {
	mu         sync.Mutex
	buf        []byte
	closed     bool
	blackholed bool // the reader sees neither writes nor the close
	changed    chan struct{}
	// deadlines of the reader and the writer; zero for none
	readDeadline, writeDeadline time.Time
}

const memBuffer = 256 << 10

func newMemHalf() *memHalf { return &memHalf{changed: make(chan struct{})} }

func (h *memHalf) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
	close(h.changed)
	h.changed = make(chan struct{})
}

// wait calls try with the lock held, until try is done or the deadline passes.
func (h *memHalf) wait(deadline *time.Time, try func() (int, error, bool)) (int, error) {
	for {
		h.mu.Lock()
		n, err, ok := try()
		if ok {
			close(h.changed)
			h.changed = make(chan struct{})
		}
		changed := h.changed
		expiry := *deadline
		h.mu.Unlock()

		if ok {
			return n, err
		}

		var expired <-chan time.Time
		if !expiry.IsZero() {
			remaining := time.Until(expiry)
			if remaining <= 0 {
				return 0, os.ErrDeadlineExceeded
			}
			timer := time.NewTimer(remaining)
			defer timer.Stop()
			expired = timer.C
		}

		select {
		case <-changed:
		case <-expired:
		}
	}
}

type memConn struct {
	r, w          *memHalf
	local, remote string
}

func (c *memConn) Read(p []byte) (int, error) {
	return c.r.wait(&c.r.readDeadline, func() (int, error, bool) {
		if len(c.r.buf) > 0 {
			n := copy(p, c.r.buf)
			c.r.buf = c.r.buf[n:]
			return n, nil, true
		}
		return 0, io.EOF, c.r.closed
	})
}

func (c *memConn) Write(p []byte) (int, error) {
	sent := 0
	for sent < len(p) {
		n, err := c.w.wait(&c.w.writeDeadline, func() (int, error, bool) {
			if c.w.closed {
				return 0, io.ErrClosedPipe, true
			}
			if c.w.blackholed {
				return len(p) - sent, nil, true
			}

			n := min(memBuffer-len(c.w.buf), len(p)-sent)
			c.w.buf = append(c.w.buf, p[sent:sent+n]...)
			return n, nil, n > 0
		})

		sent += n
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

func (c *memConn) Close() error {
	c.r.change(func() { c.r.closed = true })
	c.w.change(func() { c.w.closed = c.w.closed || !c.w.blackholed })
	return nil
}

func (c *memConn) closed() bool {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	return c.r.closed
}

// blackhole silences one end of the connection, this one or the other.
func (c *memConn) blackhole(this bool) {
	half := c.r
	if this {
		half = c.w
	}
	half.mu.Lock()
	defer half.mu.Unlock()
	half.blackholed = true
}

func (c *memConn) LocalAddr() net.Addr  { return memAddress(c.local) }
func (c *memConn) RemoteAddr() net.Addr { return memAddress(c.remote) }

func (c *memConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *memConn) SetReadDeadline(t time.Time) error {
	c.r.change(func() { c.r.readDeadline = t })
	return nil
}

func (c *memConn) SetWriteDeadline(t time.Time) error {
	c.w.change(func() { c.w.writeDeadline = t })
	return nil
}

// testTimeout is the timeout for steps that take no time unless the machine is busy.
const testTimeout = time.Minute
