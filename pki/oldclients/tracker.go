package oldclients

import (
	"cmp"
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// retention is how long a client stays in the list after its last connection has closed.
	retention = time.Hour
	// maxClients bounds the list. Further clients share one entry for each way of connecting.
	maxClients = 256
)

type client struct{ method, address, user string }

type usage struct {
	open   uint32
	closed time.Time // of the last connection
}

type tracker struct {
	mu      sync.Mutex
	clients map[client]*usage
}

// Track records a connection, unless it has a certificate of the built-in CA. state is nil for plaintext. Call the
// result when the connection closes; further calls do nothing.
func (p *Port) Track(remote net.Addr, state *tls.ConnectionState) (closed func()) {
	who := client{address: "unix socket"}
	if tcp, ok := remote.(*net.TCPAddr); ok {
		who.address = tcp.IP.String()
	}

	switch {
	case state == nil:
		who.method = "plaintext"
	case len(state.PeerCertificates) == 0 && p.o.Files == nil: // --client-cert-optional, with the built-in CA alone
		return func() {}
	case len(state.PeerCertificates) == 0:
		who.method = "anonymous"
	case p.IsBuiltIn(state.PeerCertificates[0]):
		return func() {}
	default:
		who.method = "old-ca"
		who.user = strings.ToValidUTF8(state.PeerCertificates[0].Subject.CommonName, "?")
	}

	u := p.tracker.open(who, p.o.Now())
	return sync.OnceFunc(func() { p.tracker.close(u, p.o.Now()) })
}

// Clients returns the old clients that are connected, or were within the last hour.
func (p *Port) Clients() []*pb.OldClient { return p.tracker.list(p.o.Now()) }

func (t *tracker) open(who client, now time.Time) *usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.clients == nil {
		t.clients = make(map[client]*usage)
	}

	if t.clients[who] == nil {
		t.expire(now)
		if len(t.clients) >= maxClients {
			who = client{method: who.method, address: "other addresses"}
		}
	}

	u := cmp.Or(t.clients[who], new(usage))
	t.clients[who] = u
	u.open++
	return u
}

func (t *tracker) close(u *usage, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u.open--
	u.closed = now
}

// expire removes the clients that have been disconnected for longer than retention. t.mu is held.
func (t *tracker) expire(now time.Time) {
	maps.DeleteFunc(t.clients, func(_ client, u *usage) bool { return u.open == 0 && now.Sub(u.closed) > retention })
}

func (t *tracker) list(now time.Time) (list []*pb.OldClient) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(now)

	for who, u := range t.clients {
		c := &pb.OldClient{Way: who.method, Address: who.address, User: who.user, Connections: u.open, LastSeen: now.Unix()}
		if u.open == 0 {
			c.LastSeen = u.closed.Unix()
		}
		list = append(list, c)
	}

	slices.SortFunc(list, func(a, b *pb.OldClient) int {
		return cmp.Or(cmp.Compare(a.Way, b.Way), cmp.Compare(a.Address, b.Address), cmp.Compare(a.User, b.User))
	})
	return list
}
