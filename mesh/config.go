package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
)

// Hello says which process is at the other end of a connection.
type Hello struct {
	From     uint64
	Instance string
	// Incarnation identifies its cluster. It is empty if the other end knows none, or still awaits this member.
	Incarnation string
	// Starts is its Config.Starts.
	Starts string
}

// Config configures a Mesh.
type Config struct {
	// Self and ClusterID are this member's id and its cluster's.
	Self, ClusterID uint64
	// Instance is the random id of this member's data directory.
	Instance string
	// Starts lists the latest start IDs of that directory, as package copies describes.
	Starts string
	// Incarnation returns the random ID of this member's cluster, or "" while it is unknown. Members
	// with different IDs refuse each other, even if their cluster IDs are equal. It must not
	// block. Nil: always unknown.
	Incarnation func() string
	// Awaits reports whether the cluster lists a member that has never started. That member is not shown the
	// incarnation ID, which it would take as proof that it has lost its data. It must not block. Nil: none is awaited.
	Awaits func(id uint64) bool
	// ClusterLevel returns the feature level of the cluster, or 0 while it is unknown. A peer that does not support it
	// is refused. It must not block. Nil: always unknown.
	ClusterLevel func() uint32
	// Plan says in one line which cluster this is. It is shown to a member
	// of another cluster, on both sides. At most 1 KiB is sent.
	Plan string
	// ServerTLS returns the settings for accepted connections; nil means plaintext. It is called once for
	// each connection.
	ServerTLS func() *tls.Config
	// ClientTLS gives the settings for a connection to that member; nil means
	// that https URLs cannot be dialled.
	ClientTLS func(peer uint64) *tls.Config
	// Old is a second transport, until Mesh.CloseOld; nil means none. It requires ServerTLS and ClientTLS, which
	// then apply to http URLs too. ClientTLS must offer its Marker.
	Old *OldTransport
	// PeerID reads the member id from a verified certificate; it must be the
	// id of the hello. Nil: the hello is trusted.
	PeerID func(tls.ConnectionState) (uint64, error)
	// Refusal may refuse an established TLS connection. The other side gets
	// the error's text as the reason. Nil refuses none.
	Refusal func(tls.ConnectionState) error
	// Revoked returns an error if a certificate was revoked after the other side presented it. The session is
	// then closed. It is called at every ping. Nil means that none is revoked.
	Revoked func(shown []*x509.Certificate) error
	// Renew is called when a peer refuses this member's certificate because it was
	// revoked. Nil: nothing can be done about it.
	Renew func()
	// Admit decides whether that ID may connect with that data directory. It is called for both directions,
	// and the text of an error is sent to the dialing side. Nil admits all.
	Admit func(Hello) error
	// Rejected returns an error for a process that is a known copy. That process gets no session,
	// its sessions end at the next ping, and its refusals are ignored. It gets the error's text
	// with ErrDuplicate. Rejected must not block. Nil rejects none.
	Rejected func(Hello) error
	// Copy is called with a process that is refused because another one runs under its ID, which
	// may be this member's own. It must not block, and may be nil.
	Copy func(Hello)
	// Addresses may add URLs to those that SetPeers names for a peer; nil adds
	// none. It must not block. A copy may answer at an added address, so a refusal from there
	// never matches ErrRemoved, and does not count toward Duplicate.
	Addresses func(id uint64, urls []string) []string
	// Remembered returns an earlier PeerStatus.Verified of a peer as a hint, or an invalid address. It must not
	// block, and may be nil.
	Remembered func(id uint64) netip.Addr
	// Plaintext says whether a peer may be dialled without TLS, where its URL is
	// http. It must not block. Nil: all may.
	Plaintext func(id uint64) bool
	// Dial connects to a peer; nil means net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// HTTP answers HTTP/1 requests on the peer port; may be nil.
	HTTP http.Handler
	// HTTPHeader is added to every HTTP response, including refusals; may be nil.
	HTTPHeader http.Header
	// Guests speak another protocol on the peer port; nil: there are none.
	Guests *Guests
	// Frames receives the frames of kinds from FrameKinds on, in the order of their arrival on a connection.
	// It must not block, because it runs on the goroutine that reads the connection. If it is nil, such
	// requests are refused with CodeNoHandler.
	Frames func(*Peer, Frame)
	// ElectionTimeout is how long a member may be silent before the others act. A process has half of it to
	// respond when another one claims its ID. It also extends the default of Times.Silence.
	ElectionTimeout time.Duration
	// Times overrides the default intervals and limits.
	Times Times
	// Intercept sees every frame before it is queued. Tests lose, delay and repeat
	// frames with it. May be nil.
	Intercept Interceptor
	Log       zerolog.Logger
	Registry  prometheus.Registerer
}

// Guests are connections to the peer port that use another protocol than sessions. They have their own TLS
// settings, and count as connections without a hello: if there are too many, the oldest is closed.
type Guests struct {
	// Protocol is the protocol that they request in the handshake (ALPN).
	Protocol string
	TLS      func() (*tls.Config, error)
	// Serve closes the connection, at the latest when ctx ends.
	Serve func(context.Context, net.Conn)
}

// Interceptor returns false to drop a frame. It may reinsert copies of frames with inject at any later time;
// no Interceptor sees those again.
type Interceptor func(to uint64, raw []byte, inject func(raw []byte)) bool

// Times are the intervals and limits of a Mesh. Zero stands for the default.
type Times struct {
	// Ping is the interval between pings on each connection, by the side that dialled
	// it: a second.
	Ping time.Duration
	// Silence closes a connection on which nothing was heard for that long: five
	// seconds, or an election timeout if that is more.
	Silence time.Duration
	// Write replaces a longer Silence while a write is blocked. It also bounds the wait of a response
	// for room in the queue: five seconds.
	Write time.Duration
	// Handshake bounds the time from connecting to the hello's answer: five seconds.
	Handshake time.Duration
	// Backoff is the first wait between dials; it doubles up to a second: 50 ms.
	Backoff time.Duration
	// Removed is the wait between dials of a peer that says that this member was
	// removed: ten seconds.
	Removed time.Duration
	// Grace is how long the connections of a removed member stay: an election timeout.
	Grace time.Duration
	// Duplicate is how long peers must have refused this process as a duplicate before it exits: ten seconds.
	Duplicate time.Duration
	// Renewal is how long before a certificate expires a connection is dialed again, at most: a minute.
	Renewal time.Duration
}

const (
	maxBackoff = time.Second
	// defaultTimeout is the default of several Times.
	defaultTimeout = 5 * time.Second
)

func (t Times) withDefaults(election time.Duration) Times {
	return Times{
		Ping:      cmp.Or(t.Ping, time.Second),
		Silence:   cmp.Or(t.Silence, max(defaultTimeout, election)),
		Write:     cmp.Or(t.Write, defaultTimeout),
		Handshake: cmp.Or(t.Handshake, defaultTimeout),
		Backoff:   cmp.Or(t.Backoff, 50*time.Millisecond),
		Removed:   cmp.Or(t.Removed, 10*time.Second),
		Grace:     cmp.Or(t.Grace, election),
		Duplicate: cmp.Or(t.Duplicate, 10*time.Second),
		Renewal:   cmp.Or(t.Renewal, time.Minute),
	}
}
