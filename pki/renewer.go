package pki

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/renewals"
	"github.com/conclave-kv/conclave/pki/vault"
)

// errStolenCAs ends Renewer.Run. It means that a backup brought back CAs from before an eviction,
// whose keys the evicted host has, or that this member has the host key of an evicted host.
var errStolenCAs = errors.New("the CAs predate an eviction")

// RenewerOptions configure a Renewer.
type RenewerOptions struct {
	// Secret may be nil for a member that has certificates already. It then needs a host key or a
	// recovery key to renew them.
	Secret *vault.Secret
	// SecretFile is the path Secret came from, for messages.
	SecretFile string
	// HostKeyFile is the file of the host key. The Renewer creates it as soon as all members know
	// host keys. "" means no host key.
	HostKeyFile string
	// Recovery opens the keys of the CAs if neither of the others does. It may be nil.
	Recovery *vault.RecoveryKey
	// DataDir is the member's data directory. The Renewer creates <DataDir>/pki when the cluster has
	// CAs, not before.
	DataDir string
	Member  uint64
	// PeerHosts are the names and addresses of this member's peer port.
	PeerHosts []string
	// ServerHosts are the names and addresses of the client port: those advertised, those
	// listened on, and the SRV domain. localhost, 127.0.0.1 and ::1 are added.
	ServerHosts []string
	// Known reports whether id is a member or, while the cluster forms, a planned one. It must not
	// block.
	Known func(id uint64) bool
	// Members returns the members of the running cluster, nil before they are known. Join tokens need
	// it: if it is nil, there are none.
	Members func() *pb.ClusterMembers
	// Reserve and RequestJoin are set with autopilot, which adds the holders of join tokens. Reserve checks
	// the URLs of a new token, and returns a new member ID for it. RequestJoin is called when such a token is
	// used. It returns why the holder has to wait, or "" if it will never be added.
	Reserve     func(peerURLs []string) (canonical []string, member uint64, err error)
	RequestJoin func(member uint64, name string, peerURLs []string) (waiting string)
	// IsStandby reports whether that holder waits because the cluster has no place for it. It may be nil.
	IsStandby func(peerURLs []string) bool
	// Adopting is for a member of a cluster that has run without the built-in CA. Only CreateCAs then
	// creates the CAs.
	Adopting bool
	// OldAccess returns how this member still serves clients from before an adoption. It may be nil.
	OldAccess func() *pb.OldAccess
	// OtherServerCAs returns the CAs of a second server certificate, which clients must trust too. It may be nil.
	OtherServerCAs func() []*x509.Certificate
	// AuditRotation surrounds a rotation that RotateOnHost has requested, and may refuse it. It may be nil.
	AuditRotation func(rotate func() error) error
	// Now is the clock, time.Now if nil.
	Now func() time.Time
	// Lifetime is that of this member's certificates, MemberLifetime if 0.
	Lifetime time.Duration
	// ReadOnly is for a Renewer that only queries peers, with a DataDir that belongs to another one.
	// It uses the stored certificates whichever hosts they name, and keeps issued ones in memory.
	ReadOnly bool
	Log      zerolog.Logger
}

// Renewer is the PKI of a running member. It implements Settings.
type Renewer struct {
	o           RenewerOptions
	trustDomain string
	notePoll    wait.Backoff // how often Run looks for files from offline commands

	mu      sync.Mutex // serializes the writers of ring
	ring    atomic.Pointer[keyring]
	pending atomic.Pointer[pendingRing] // caches the result of current
	cluster atomic.Pointer[Cluster]
	host    atomic.Pointer[vault.HostKey] // nil: none yet
	port    atomic.Pointer[portConfig]    // made from ring at the first handshake
	refused atomic.Pointer[rejectedCert]  // by peers: see Refused
	seen    sightings
	clock   clockWatch
	swapped chan struct{} // under mu: closed when the own certificate changes

	certified chan struct{} // closed by Run: see Certified

	// Only Run's goroutine uses these.
	hostKeyFailed     bool      // already logged
	resealNeededSince time.Time // since when the vault lacks an opener; zero: it does not
	renewals          renewals.Saver
}

// keyring has everything that a handshake needs. It is immutable, and replaced as a whole.
type keyring struct {
	trust     *pb.Trust     // nil: the cluster has no CAs that are known here
	known     []*roots      // what trust has, by number
	roots     *roots        // the newest of them, nil: none
	keys      *pb.VaultKeys // nil: cannot issue
	cas       *authorities  // nil if keys is nil
	peer      *credential
	admission bool        // peer is an admission certificate
	server    *credential // nil: the client port has no certificate yet
}

// NewRenewer prepares the PKI of a member. If the member was part of a cluster before, it loads
// the certificates from the data directory, and issues new ones if those have expired. Otherwise
// it issues an admission certificate. It writes only to a data directory that has CAs already.
func NewRenewer(o RenewerOptions) (*Renewer, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}

	certificate.LogTo(o.Log)
	r := &Renewer{o: o, swapped: make(chan struct{}), certified: make(chan struct{})}
	r.notePoll = wait.Backoff{Min: memberPollInterval, Max: notePollInterval}
	if err := r.loadHostKey(); err != nil {
		return nil, err
	}

	m, err := loadMirror(o.DataDir)
	switch {
	case err == nil:
		return r, r.resume(m)
	case !errors.Is(err, ErrNoMirror):
		return nil, fmt.Errorf("--data-dir: %w", err)
	case o.Secret == nil:
		return nil, fmt.Errorf("%w: this member has no certificates yet and needs the cluster secret; if the cluster exists, copy its secret from a member; "+
			"only for a new cluster, generate one with `conclave cluster-secret new`", vault.ErrSecretFile)
	}

	r.trustDomain = o.Secret.TrustDomain()
	if err := r.checkSecret(); err != nil {
		return nil, err
	}

	c, err := r.issueAdmission()
	if err != nil {
		return nil, err
	}
	r.ring.Store(&keyring{peer: c, admission: true})
	return r, nil
}

// localHosts are in the certificate of every client port.
var localHosts = []string{"localhost", "127.0.0.1", "::1"}

// complete fills in the defaults, and validates the options.
func (o *RenewerOptions) complete() error {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.AuditRotation == nil {
		o.AuditRotation = func(rotate func() error) error { return rotate() }
	}
	o.Lifetime = cmp.Or(o.Lifetime, certificate.MemberLifetime)
	o.SecretFile = cmp.Or(o.SecretFile, "given")
	if o.Member == 0 || o.Known == nil {
		return errors.New("a renewer requires a member ID and a member table")
	}

	var err error
	if o.PeerHosts, err = certificate.CleanHosts(o.PeerHosts); err != nil {
		return fmt.Errorf("--initial-advertise-peer-urls: %w", err)
	}
	if len(o.PeerHosts) == 0 {
		return errors.New("--initial-advertise-peer-urls: no host name or address that can be used in a certificate")
	}
	if o.ServerHosts, err = certificate.CleanHosts(append(slices.Clone(o.ServerHosts), localHosts...)); err != nil {
		return fmt.Errorf("--advertise-client-urls: %w", err)
	}
	return nil
}

// resume starts with the copy of the CAs from an earlier run.
func (r *Renewer) resume(m *pb.Mirror) error {
	if m.GetMember() != r.o.Member {
		return fmt.Errorf("--data-dir %s belongs to member %x, but the configured name and URLs identify member %x: use another directory, or the flags of that member",
			r.o.DataDir, m.GetMember(), r.o.Member)
	}
	r.trustDomain = m.GetGeneration().GetTrustDomain()
	if s := r.o.Secret; s != nil && s.TrustDomain() != r.trustDomain {
		return fmt.Errorf("%w %s belongs to trust domain %s, but --data-dir %s belongs to a cluster of trust domain %s: use that cluster's file, or another directory. To use a host key or a recovery key instead, start with --cluster-secret-file=",
			vault.ErrSecretFile, r.o.SecretFile, s.TrustDomain(), r.o.DataDir, r.trustDomain)
	}

	ring, err := r.openRing(m.GetTrust())
	if err != nil {
		return err
	}
	if err := cmp.Or(r.checkHostKey(ring.trust), r.checkStolenCAs(ring)); err != nil {
		return err
	}

	r.rememberDistrust(ring, ring)
	r.warnRevivedSecret(ring)

	ring.peer = r.loadOwn(mirrorPeer, ring.known, func(g *roots) *x509.Certificate { return g.peer })
	ring.server = r.loadOwn(mirrorServer, ring.known, func(g *roots) *x509.Certificate { return g.clientCA })
	if ring.cas == nil && (ring.peer == nil || ring.server == nil) {
		return r.lockedError(ring.trust)
	}
	ring.refreshChain()
	r.ring.Store(ring)

	if err := r.renew(); err != nil {
		if ring.peer.usable(r.o.Now()) && ring.server.usable(ring.servingTime(r.o.Now())) {
			r.o.Log.Warn().Err(err).Msg("cannot renew the certificates at startup; using the current ones")
			return nil
		}
		return err
	}
	return nil
}

// keychain returns the keys with which this member can open those of the CAs.
func (r *Renewer) keychain() vault.Keychain {
	return vault.Keychain{Secret: r.o.Secret, Host: r.host.Load(), Recovery: r.o.Recovery}
}

// openRing returns a keyring with the CAs, and with their keys if this member can open them.
func (r *Renewer) openRing(t *pb.Trust) (*keyring, error) {
	known, err := parseTrust(t)
	if err != nil {
		return nil, err
	}
	ring := &keyring{trust: t, known: known, roots: known[len(known)-1]}
	ring.keys, err = r.keychain().Open(t)
	if errors.Is(err, vault.ErrLocked) {
		return ring, nil
	}
	if err == nil {
		ring.cas, err = openAuthorities(t, ring.keys)
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the CA keys with --cluster-secret-file %s: %w", r.o.SecretFile, err)
	}
	return ring, nil
}

// loadOwn reads one of this member's certificates, which the CA ca of any generation must have signed. It
// returns nil if there is none, or if it does not match the CAs and the member.
func (r *Renewer) loadOwn(name string, known []*roots, ca func(*roots) *x509.Certificate) *credential {
	c, err := loadCredential(mirrorPath(r.o.DataDir, name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
	case !slices.ContainsFunc(known, func(g *roots) bool { return c.signedBy(ca(g)) }):
		err = errors.New("not signed by a CA of this cluster")
	default:
		err = r.checkHolder(c)
	}
	if err != nil {
		r.o.Log.Warn().Err(err).Str("file", name).Msg("ignoring a stored certificate")
		return nil
	}
	return c
}

// checkHolder returns an error unless a stored certificate is this member's.
func (r *Renewer) checkHolder(c *credential) error {
	n, err := certificate.NameOf(c.leaf())
	if err == nil && (n.TrustDomain != r.trustDomain || n.Member != r.o.Member) {
		return fmt.Errorf("issued to %s of trust domain %s", n, n.TrustDomain)
	}
	return err
}

// TrustDomain returns the cluster's trust domain.
func (r *Renewer) TrustDomain() string { return r.trustDomain }

// Expiry returns when this member's certificates expire, the zero time for a server certificate that it
// does not have yet.
func (r *Renewer) Expiry() (peer, server time.Time) {
	ring := r.ring.Load()
	if ring.server != nil {
		server = ring.server.leaf().NotAfter
	}
	return ring.peer.leaf().NotAfter, server
}

// Swapped returns a channel that is closed when this member next replaces its peer certificate.
// Connections with the old one should then be replaced.
func (r *Renewer) Swapped() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.swapped
}

// swap puts a new keyring in place. The caller holds mu.
func (r *Renewer) swap(ring *keyring) {
	r.ring.Store(ring)
	close(r.swapped)
	r.swapped = make(chan struct{})
}

// Certified returns a channel that is closed once this member has certificates of the running
// CAs, and the ledger contains them. From then on the client port can serve.
func (r *Renewer) Certified() <-chan struct{} { return r.certified }
