package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/grpc/keepalive"

	"github.com/conclave-kv/conclave/api/listener"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/pki/certuse"
	"github.com/conclave-kv/conclave/pki/oldclients"
)

// grpcOverhead is by how much a gRPC message may exceed MaxRequestBytes. So a request that is
// slightly too large gets etcd's error, not gRPC's.
const grpcOverhead = 512 << 10

// Defaults of Options that have a flag.
const (
	DefaultMaxRequestBytes       = 3 << 19
	DefaultMaxTxnOps             = 128
	DefaultMaxStreams            = math.MaxUint32
	DefaultKeepaliveMinTime      = 5 * time.Second
	DefaultKeepaliveInterval     = 2 * time.Hour
	DefaultKeepaliveTimeout      = 20 * time.Second
	DefaultWatchProgressInterval = 10 * time.Minute
	DefaultSlowRequest           = 300 * time.Millisecond
)

// Options configure a Server. Backend, Listeners and Registry are required, and TLS if a URL is
// https or unixs. For all other fields the zero value means the default.
type Options struct {
	Backend   Backend
	Listeners *listener.Listeners // the Server owns them once New has succeeded
	// TLS is for all https and unixs URLs. To change certificates without a restart, set its
	// GetConfigForClient. The Server sets the protocols (ALPN).
	TLS      *tls.Config
	Registry *prometheus.Registry
	Log      zerolog.Logger

	// Memory is the budget for clients, shared with the Backend; nil: one for this Server alone.
	Memory *budget.Budget
	// Ready is closed when clients are accepted; nil means immediately. Until then the Server
	// serves only the metrics URLs and debug reports (conclave debug raft). Other
	// clients wait for their connection.
	Ready <-chan struct{}
	// Leaving reports whether the member was removed or is stopping. It must not block, and may be nil.
	Leaving func() bool
	// CertificateUser returns the user that a verified client certificate names
	// (--client-cert-auth). It applies to calls without a token. A revoked certificate names none.
	// nil: certificates identify no user.
	CertificateUser func(*x509.Certificate) string
	// ExternalCertificate reports whether a verified client certificate is from the operator's own CA, under
	// --client-cert-auth. Its holder can check the cluster's health without being a user. nil: none is.
	ExternalCertificate func(*x509.Certificate) bool
	// CertificateOptional admits clients without a certificate on every URL, but only while authentication
	// is enabled.
	CertificateOptional bool
	// Revoked returns why an accepted connection must be closed: one of its client's
	// certificates was revoked since. The Server calls it twice a second for each connection, and
	// for each request whose certificate is not external and names no user.
	// nil: certificates are never revoked.
	Revoked func(chain []*x509.Certificate) error
	// RetiredCAs returns the client CAs that are no longer trusted, so that their rejected clients can be named.
	// nil: there are none.
	RetiredCAs func() []*x509.Certificate
	// SearchAudit searches the audit logs of all members; nil disables the method.
	SearchAudit func(context.Context, *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error)
	// Overview returns the state of all members; nil disables the service.
	Overview func(context.Context) *conclavepb.OverviewResponse
	// History returns the recent load of all members, for the overview; nil leaves it out.
	History func(context.Context) *conclavepb.History
	// TakeBackup takes a backup now; nil: the member has no backup destination.
	TakeBackup func(context.Context) (*conclavepb.TakeBackupResponse, error)
	// LearnersServe makes a learner serve all requests, like a follower.
	LearnersServe bool
	// ReadReplica makes a learner serve watches and linearizable reads (--serve-as-learner).
	ReadReplica bool
	// OldClients serves the clients from before the adoption of the built-in CA; nil: there are none.
	OldClients *oldclients.Port
	// CertificateUses is told of connections with client certificates; nil: there is no built-in CA.
	CertificateUses *certuse.Tracker
	// Guests use another protocol on the client port; nil: there are none.
	Guests *listener.ExtraProtocol
	// Certificates issues certificates to clients that present one; nil disables the service.
	Certificates Issuer
	// Adoption moves a running cluster to the built-in CA; nil disables the service.
	Adoption conclavepb.AdoptionServer
	// Adopted reports whether that has happened, so that peer URLs must use TLS. It may be nil.
	Adopted func() bool
	// Audit gets a record of each request; nil: there is no audit log. The caller closes it
	// after the Server. SignedTokens says that tokens are JWT.
	Audit        *audit.Log
	SignedTokens bool
	// GRPCServer serves gRPC connections with grpc-go's own server (--client-server grpc).
	GRPCServer bool
	// HandlingSeconds adds metrics for the duration of calls (--metrics extensive).
	HandlingSeconds bool
	// Profiling serves /debug/pprof/ (--enable-pprof).
	Profiling bool
	// HideSecrets is applied to each argument of the command line before it is served; nil: none is secret.
	HideSecrets func([]byte) []byte

	// NoGateway disables the JSON gateway (--enable-grpc-gateway=false).
	NoGateway bool
	// Console is served below /console/ (--enable-console); nil disables it.
	Console http.Handler
	// Discovery helps to form other clusters (--enable-discovery); nil disables it.
	Discovery Discovery
	// Origins are further origins whose pages may use the gateway (--cors); "*" adds none.
	// Hosts are the only hosts that plaintext HTTP requests may be addressed to
	// (--host-whitelist); none or "*" allows all. Names are the hosts in the URLs at which
	// clients reach this member.
	Origins, Hosts, Names []string

	MaxRequestBytes int    // --max-request-bytes
	MaxTxnOps       int    // per list of a transaction; --max-txn-ops
	MaxStreams      uint32 // per connection; --max-concurrent-streams
	MaxHandshakes   int    // connections per socket whose protocol is not known yet; default 1024

	KeepaliveMinTime  time.Duration // minimum time between a client's pings; negative: no limit
	KeepaliveInterval time.Duration // time between the server's pings; negative: no pings
	KeepaliveTimeout  time.Duration // for the reply to a ping; negative: no pings
	HandshakeTimeout  time.Duration // from accept until the client's protocol is known; default 10 s
	HeaderTimeout     time.Duration // for an HTTP request's header; default 10 s
	BodyTimeout       time.Duration // between two pieces of a JSON message; a whole message may take six times as long; default 10 s
	AnswerTimeout     time.Duration // for a JSON client to read the next 256 KiB of a response; default 1 min
	IdleTimeout       time.Duration // of an HTTP connection between requests; default 2 min
	ElectionTimeout   time.Duration // --election-timeout
	RequestTimeout    time.Duration // of a health check's read; default member.RequestTimeout
	StopTimeout       time.Duration // how long Close lets calls run; default RequestTimeout
	// WatchProgressInterval is the time between progress notifications for watches that request
	// them (--watch-progress-notify-interval).
	WatchProgressInterval time.Duration
	SlowRequest           time.Duration // unary calls that take longer are logged; negative: none

	snapshotPace snapshotPace // default defaultPace; for tests
}

// Discovery serves members that look for their initial peers, at paths of its own.
type Discovery interface {
	http.Handler
	Serves(path string) bool
}

// withDefaults fills in the defaults, and refuses options that cannot work.
func (o Options) withDefaults() (Options, error) {
	switch {
	case o.Backend == nil:
		return o, errors.New("api: Options.Backend is required")
	case o.Listeners == nil:
		return o, errors.New("api: Options.Listeners is required")
	case o.Registry == nil:
		return o, errors.New("api: Options.Registry is required")
	}

	if o.Memory == nil {
		o.Memory = budget.ForProcess()
	}
	o.MaxRequestBytes = cmp.Or(o.MaxRequestBytes, DefaultMaxRequestBytes)
	o.MaxTxnOps = cmp.Or(o.MaxTxnOps, DefaultMaxTxnOps)
	o.MaxStreams = cmp.Or(o.MaxStreams, DefaultMaxStreams)
	o.MaxHandshakes = cmp.Or(o.MaxHandshakes, 1024)

	o.KeepaliveMinTime = cmp.Or(o.KeepaliveMinTime, DefaultKeepaliveMinTime)
	o.KeepaliveInterval = cmp.Or(o.KeepaliveInterval, DefaultKeepaliveInterval)
	o.KeepaliveTimeout = cmp.Or(o.KeepaliveTimeout, DefaultKeepaliveTimeout)
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, 10*time.Second)
	o.HeaderTimeout = cmp.Or(o.HeaderTimeout, 10*time.Second)
	o.BodyTimeout = cmp.Or(o.BodyTimeout, 10*time.Second)
	o.AnswerTimeout = cmp.Or(o.AnswerTimeout, time.Minute)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, 2*time.Minute)

	o.ElectionTimeout = cmp.Or(o.ElectionTimeout, member.DefaultElectionTimeout)
	o.RequestTimeout = cmp.Or(o.RequestTimeout, member.RequestTimeout(o.ElectionTimeout))
	o.StopTimeout = cmp.Or(o.StopTimeout, o.RequestTimeout)

	o.WatchProgressInterval = cmp.Or(o.WatchProgressInterval, DefaultWatchProgressInterval)
	o.SlowRequest = cmp.Or(o.SlowRequest, DefaultSlowRequest)
	o.snapshotPace = cmp.Or(o.snapshotPace, defaultPace)
	return o, nil
}

// keepaliveParams returns when the server pings a connection. gRPC takes 0 as its own default, so "never"
// is the longest possible time.
func (o Options) keepaliveParams() keepalive.ServerParameters {
	if o.KeepaliveInterval < 0 || o.KeepaliveTimeout < 0 {
		return keepalive.ServerParameters{Time: math.MaxInt64}
	}
	return keepalive.ServerParameters{Time: o.KeepaliveInterval, Timeout: o.KeepaliveTimeout}
}

// keepalivePolicy returns how often clients may ping. The server disconnects a client that pings
// more often.
func (o Options) keepalivePolicy() keepalive.EnforcementPolicy {
	if o.KeepaliveMinTime < 0 {
		return keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}
	}
	return keepalive.EnforcementPolicy{MinTime: o.KeepaliveMinTime}
}
