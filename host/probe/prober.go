package probe

import (
	"context"
	"sync"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/outage"
)

// A Prober checks this host as a start with the same configuration would. It changes nothing: it keeps no lock,
// takes no port, writes no file and registers nowhere.
//
// Its methods are safe for concurrent use. It has no host.Host, because the steps of a start change that value.
// A check either creates its own, or reads the one of the finished dry run.
type Prober struct {
	cfg         config.Config // as the user specified it
	settingsErr error         // why a start would refuse cfg
	dir         *datadir.Dir  // nil if the settings are invalid, except before a takeover
	remote      bool          // this host is not a member of the cluster

	// The first call of each function does the work, and all calls return its result.
	etcdFiles func() (datadir.EtcdPreview, error) // nil unless a start would take over an etcd
	dryRun    func() *dryRun
	survey    func() survey
}

var _ doctor.Host = (*Prober)(nil)

// New returns a Prober, whose requests are canceled with ctx. Set remote if this host is not a member
// of the cluster, and the settings only lead to the members.
func New(ctx context.Context, cfg config.Config, remote bool) *Prober {
	if remote && config.PeerSourceOf(cfg).ListsAddresses { // only a founder needs --cluster-size
		cfg.InitialClusterState = config.ClusterStateExisting
	}

	h, settingsErr := outage.Within(ctx, doctor.Limit, "a file that the settings name", func() (*host.Host, error) {
		if remote {
			return host.New(cfg, zerolog.Nop())
		}
		return host.ForStart(cfg, zerolog.Nop())
	})
	p := &Prober{cfg: cfg, settingsErr: settingsErr, remote: remote}

	if !remote && TakesOver(cfg) { // the checks before a takeover also run with invalid settings
		if described, err := host.Describe(cfg, zerolog.Nop()); err == nil { // otherwise Settings has an error too
			h = described
			p.etcdFiles = sync.OnceValues(h.Dir.PreviewEtcd)
		}
	}
	if h != nil {
		p.dir = h.Dir
	}

	p.dryRun = onceValue(func() *dryRun {
		d := &dryRun{host: h, remote: remote, invalidSettings: settingsErr != nil, etcdFiles: p.etcdFiles}
		d.peers, d.peersErr = d.findPeers(ctx)
		return d
	})
	p.survey = onceValue(func() survey { return p.dryRun().surveyPeers(ctx) })
	return p
}

// Settings implements doctor.Host.
func (p *Prober) Settings() error { return p.settingsErr }

// Peers implements doctor.Host. The data directory lists the members of its first start, so the
// list of the running cluster replaces them.
func (p *Prober) Peers(context.Context) (doctor.Peers, error) {
	d := p.dryRun()
	known := d.peers
	if d.peersErr != nil || !known.Formed {
		return known, d.peersErr
	}

	if running := p.survey().running; running != nil && running.ClusterID == known.ClusterID {
		known.Members = d.withNames(running.Members)
	}
	return known, nil
}

// Schemes implements doctor.Host.
func (p *Prober) Schemes(ctx context.Context) error {
	known, err := p.Peers(ctx)
	if err != nil || len(known.Members) == 0 {
		return nil // Peers reports it
	}
	return p.dryRun().host.CheckSchemes(known.Plan)
}
