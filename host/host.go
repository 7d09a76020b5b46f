package host

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/bootstrap/peerlist"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/pki/acme"
)

// Host describes this host. Its fields are set during the start and only read afterwards.
type Host struct {
	Config     config.Config // with defaults
	UserConfig config.Config // as the user specified it, without defaults
	Log        zerolog.Logger
	Resolver   *dnssrv.Resolver
	Dir        *datadir.Dir // locked after Lock
	ID         datadir.Identity
	Fresh      bool              // Load has found no member in the data directory
	StartID    string            // identifies this process; see package copies
	ACME       *acme.Certificate // the certificate for clients from an ACME server, or nil
	// Request is the restore request that Config and UserConfig include, or nil.
	Request *datadir.RestoreRequest

	oldPeersClosed    atomic.Bool // set by CloseOldPeers
	peerFlagUndecided bool        // set by inferPeerFlag

	mu       sync.Mutex
	recorded datadir.Identity // the identity in the data directory
}

// New validates a configuration and describes its host. It neither locks nor changes the data directory.
func New(cfg config.Config, log zerolog.Logger) (*Host, error) {
	cfg = config.AtStage(cfg, ReadStage(cfg))
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := checkAuditDirectory(cfg); err != nil {
		return nil, err
	}
	return describe(cfg, log)
}

// Describe is New without the validation, for a doctor that lists further problems. No member may run with it.
func Describe(cfg config.Config, log zerolog.Logger) (*Host, error) {
	return describe(config.AtStage(cfg, ReadStage(cfg)), log)
}

func describe(cfg config.Config, log zerolog.Logger) (*Host, error) {
	resolver, err := dnssrv.NewResolver(dnssrv.ResolverOptions{Server: cfg.DiscoverySRVServer})
	if err != nil {
		return nil, err
	}
	h := &Host{Config: cfg.WithDefaults(), UserConfig: cfg, Log: log, Resolver: resolver, Fresh: true}
	h.Dir = datadir.At(h.Config.DataDir, cfg.WalDir)
	return h, nil
}

// Lock restricts the permissions of the data directory, locks it, and finishes an interrupted reset.
// The caller closes Dir.
func (h *Host) Lock() error {
	datadir.Protect(h.Config.DataDir, h.Config.WalDir, func(text string) { h.Log.Warn().Msg(text) })
	dir, err := datadir.Open(h.Config.DataDir, h.Config.WalDir)
	if err != nil {
		return err
	}
	if err := dir.ResumeReset(); err != nil {
		return errors.Join(err, dir.Close())
	}
	h.Dir = dir
	return nil
}

// Load reads the identity in the data directory.
func (h *Host) Load() error {
	id, found, err := h.Dir.Load()
	h.SetIdentity(id)
	h.Fresh = !found
	return err
}

// FormsCluster reports whether this start forms a new cluster, once Identify has run. Only such a start fails if an optional
// feature is unavailable, because an existing cluster needs its members to run.
func (h *Host) FormsCluster() bool { return h.Fresh && !h.ID.Joining }

// Self describes this host to a source of peers.
func (h *Host) Self() bootstrap.Self {
	return bootstrap.Self{Name: h.Config.Name, PeerURLs: h.Config.AdvertisePeerURLs.Strings(), ClientURLs: h.Config.AdvertiseClientURLs.Strings()}
}

// Resolve polls a source until it lists all initial members. It calls waiting with a description of what is missing.
func (h *Host) Resolve(ctx context.Context, source bootstrap.Source, self bootstrap.Self, joining bool, waiting func(string)) (bootstrap.Plan, error) {
	return bootstrap.Resolve(ctx, source, self, bootstrap.Options{
		Token: h.Config.InitialClusterToken, Timeout: h.Config.DiscoveryTimeout, Joining: joining, Waiting: waiting, Log: h.Log,
	})
}

// Now reads the clock for certificates and backups.
func (h *Host) Now() time.Time {
	if h.Config.Now != nil {
		return h.Config.Now()
	}
	return time.Now()
}

// Dialer returns the function that connects to peers.
func (h *Host) Dialer() func(context.Context, string, string) (net.Conn, error) {
	if h.Config.Dial != nil {
		return h.Config.Dial
	}
	return h.Resolver.DialContext
}

// Source returns the source of the initial peers. Validate allows only one, and WithDefaults
// chooses one if none is set.
func (h *Host) Source(joining bool) (bootstrap.Source, error) {
	return config.PeerSourceOf(h.Config).Open(h.Config, h.Resolver, joining)
}

// Watcher returns a Watcher for the source of peers.
func (h *Host) Watcher(self bootstrap.Self) (*peerlist.Watcher, error) {
	source, err := h.Source(true)
	return peerlist.NewWatcher(source, self, config.PeerSourceOf(h.Config).Interval()), err
}
