package reset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/raftstore"
)

// Options are the options of Run.
type Options struct {
	// KeepData leaves the data and the log in place.
	KeepData bool
	// ForgetCluster deletes the host record, and lets a host without data form an empty cluster once.
	ForgetCluster bool
	// ForgetSuccessor deletes the file that keeps a superseded member stopped.
	ForgetSuccessor bool
	// Confirm is called before a plan that is not empty is carried out. Its error stops Run.
	Confirm func(Plan) error
}

// Plan describes a reset.
type Plan struct {
	DataDir string
	// Member is zero if the directory has no readable identity.
	Member datadir.Identity
	Aside  datadir.Aside
	// ToDelete has the files to delete, and KeptRecords the host records that stay.
	ToDelete, KeptRecords []string
	Warnings              []string
	// DropsRequest reports that a restore request is deleted.
	DropsRequest bool
	// AllowsForming reports that the host may form an empty cluster despite an old secret or backups.
	AllowsForming bool
	// NoRecord reports that Options.ForgetCluster has found nothing to delete.
	NoRecord bool
	// NoData reports that the directory shows no member, not even one that was set aside.
	NoData bool
	// Resumed reports that Run has first finished an interrupted reset.
	Resumed bool
}

// Empty reports whether there is nothing to do.
func (p Plan) Empty() bool {
	return p.Aside == datadir.Aside{} && len(p.ToDelete) == 0 && !p.DropsRequest && !p.AllowsForming
}

// MissingData explains NoData, after the words "this host has".
func (p Plan) MissingData() string {
	return "no data in " + p.DataDir + ", and shows no other data directory. " +
		"That is expected on a new host or disk; otherwise, check --data-dir and its mount"
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// Run resets the stopped member with the given settings, and returns what it has done. If it only forgets the
// cluster of a host without a member, that host may be running: nobody can stop the process in a pod.
func Run(ctx context.Context, cfg config.Config, o Options) (p Plan, err error) {
	allowsForming := o.ForgetCluster && (!o.KeepData || !datadir.IsDataDir(cfg.WithDefaults().DataDir))

	h, err := stoppedHost(cfg, nil)
	if err != nil {
		return p, err
	}
	if err := h.CheckDirectory(host.DoubtEmpty); err != nil {
		return p, err
	}

	p, err = lockHost(h)
	switch {
	case err == nil:
		defer func() { err = errors.Join(err, h.Dir.Close()) }()
	case errors.Is(err, durable.ErrInUse) && allowsForming && o.KeepData:
	default:
		return p, err
	}

	p.AllowsForming = allowsForming
	if err := p.addRecords(ctx, h, o); err != nil {
		return p, err
	}
	if !o.KeepData {
		if err := p.addData(ctx, h); err != nil {
			return p, err
		}
		p.DropsRequest = h.Dir.HasRequestFiles()
	}

	if p.Empty() {
		return p, nil
	}
	if err := o.Confirm(p); err != nil {
		return p, err
	}
	return p, p.execute(h)
}

// lock is lockHost for a restore, or for its cancellation if the request is nil. It refuses a directory that the member
// does not use.
func lock(cfg config.Config, request *datadir.RestoreRequest) (*host.Host, Plan, error) {
	h, err := stoppedHost(cfg, request)
	if err != nil {
		return nil, Plan{}, err
	}

	switch {
	case request == nil && h.Dir.HasRequestFiles(): // a request in the wrong directory can be canceled
	case request != nil && h.Config.BuiltInCA(): // once the data is set aside, a start compares the host record too
		err = h.CheckDirectory(host.DoubtDirectory)
	default:
		err = h.CheckDirectory(host.DoubtEmpty)
	}
	if err != nil {
		return nil, Plan{}, err
	}

	p, err := lockHost(h)
	if p.NoData {
		p.warn("this host has %s", p.MissingData())
	}
	return h, p, err
}

// lockHost locks the data directory of a stopped member, and begins a plan for it. The caller closes the host's Dir.
func lockHost(h *host.Host) (Plan, error) {
	p := Plan{DataDir: h.Dir.Path, Resumed: h.Dir.ResetPending(), NoData: h.HasNoData()}
	if err := h.Lock(); errors.Is(err, durable.ErrInUse) {
		return p, inUse(h.Dir.Path)
	} else if err != nil {
		return p, err
	}

	p.Member, _, _ = h.Dir.Load() // an unusable directory is a reason for a reset
	h.SetIdentity(p.Member)
	return p, nil
}

// stoppedHost describes the host of a stopped member. The request may be nil. Without a cluster secret, only the
// data directory shows that a member uses the built-in CA, so its settings must stay valid after that was emptied.
func stoppedHost(cfg config.Config, request *datadir.RestoreRequest) (*host.Host, error) {
	cfg = withoutListeners(cfg)
	if h, err := host.WithRequest(cfg, request, zerolog.Nop()); err == nil {
		return h, nil
	}
	return host.WithRequest(config.AsEmptied(cfg), request, zerolog.Nop())
}

// withoutListeners makes the settings of a one-off container valid, which has the member's variables, but not its flags.
func withoutListeners(cfg config.Config) config.Config {
	if len(cfg.AdvertiseClientURLs) == 0 {
		cfg.ListenClientURLs = nil
	}
	return cfg
}

// addRecords plans the deletion of host records, and of the file that marks the member as superseded.
func (p *Plan) addRecords(ctx context.Context, h *host.Host, o Options) error {
	if path := h.Dir.Superseded(); path != "" && o.ForgetSuccessor && o.KeepData {
		p.ToDelete = append(p.ToDelete, path)
		p.warn("this member's cluster was recovered without it. If the new cluster ever runs again, clients can reach two clusters")
	}

	name := cmp.Or(p.Member.Name, h.Config.Name)
	if name == "" && o.ForgetCluster { // a start would read the record of the name that discovery gives this host
		known, _ := probe.New(ctx, h.UserConfig, false).Peers(ctx) // without it, the data directory still identifies a record
		name = known.Name
	}

	records, err := h.RecordFiles(name)
	switch {
	case !o.ForgetCluster:
		for _, r := range records {
			p.KeptRecords = append(p.KeptRecords, r.Path)
		}
		return nil
	case err != nil:
		return err
	case len(records) == 0 && o.KeepData && p.AllowsForming: // a new host has none
		return nil
	case len(records) == 0:
		p.NoRecord = true
		p.warn("there is no host record of member %q or this data directory beside %s; "+
			"if the member has one, pass its --name, and its --host-key-file or --cluster-secret-file", name, config.HostKeyFile(h.Config))
		return nil
	}

	for _, r := range records {
		if r.InUse {
			return fmt.Errorf("%s is the host record of the member that is running in %q: stop that member first. "+
				"A second cluster on this host needs its own directory for --cluster-secret-file and --host-key-file", r.Path, r.DataDir)
		}
		if r.Unused != "" {
			p.warn("%s is the host record of another data directory, %q, which still has a member", r.Path, r.Unused)
		}
		p.ToDelete = append(p.ToDelete, r.Path)
	}

	p.warn("without its host record, this host can form a second cluster, join another one, or start from outdated data")
	return nil
}

// addData plans the move of the data and the log.
func (p *Plan) addData(ctx context.Context, h *host.Host) error {
	if err := p.planAside(h); err != nil {
		return err
	}
	if h.Dir.CheckState() == nil || h.Dir.HasLog() {
		p.checkPeers(ctx, h)
	}
	return nil
}

// planAside sets Aside, unless the files are in use or the settings omit the log.
func (p *Plan) planAside(h *host.Host) (err error) {
	d := h.Dir
	id := p.Member
	// The recorded path is not used in place of the flag, because a copy of a directory names the original's log.
	if d.ExternalLog() == "" && !d.HasLog() && id.WALDir != "" && datadir.At(d.Path, id.WALDir).HasLog() {
		return fmt.Errorf("the member in --data-dir %q last ran with --wal-dir %s: pass that flag to reset its log too. "+
			"If this directory is only a copy, pass an unused path as --wal-dir", d.Path, id.WALDir)
	}

	if p.Aside, err = h.PlanAside(); err != nil {
		return err
	}
	if err := checkStopped(d); err != nil {
		return err
	}

	if p.Aside.Log != "" && (id.Instance == "" || raftstore.CheckLogOwner(d.WAL, id.Instance, id.NewLog) != nil) {
		p.warn("the log in %s may belong to another data directory; check --data-dir, --wal-dir and their mounts", d.WAL)
	}
	return nil
}

// checkPeers warns if the member may have writes that no other member has.
func (p *Plan) checkPeers(ctx context.Context, h *host.Host) {
	id := p.Member
	others := probe.New(ctx, h.UserConfig, false)
	_, refusal := others.Membership(ctx)
	switch {
	case h.Dir.Superseded() != "" || start.CauseOf(refusal) == start.Superseded:
		p.warn("this member's cluster was replaced by a recovery or a restore. " +
			"Keep the data that is set aside until you know that the new cluster lacks none of its writes")
	case wasRemoved(id, probe.Evidence(others)):
		p.warn("this member was removed from its cluster. Keep the data that is set aside until \"conclave status\" shows that the cluster is healthy")
	case id.MemberID == 0 && recordedClusterServes(probe.Evidence(others)):
	case !peersHaveQuorum(others.Members(ctx), id):
		p.warn("cannot confirm that the other members have a quorum. This member may have the only copy of some writes, " +
			"so keep the data that is set aside. If you have stopped all members to replace or end the cluster, continue. " +
			"Otherwise, this member cannot rejoin without a quorum: if the others are permanently lost, and no cluster has replaced theirs, " +
			"run \"conclave recover\" instead. If it is the only member, this sets aside all of the cluster's data")
	}
}

// execute deletes the host records last, so that an interruption never leaves old data without its guard.
func (p *Plan) execute(h *host.Host) (err error) {
	if p.DropsRequest { // first, because an empty directory would revive a void request
		if err := h.Dir.DropRequest(); err != nil {
			return fmt.Errorf("cannot delete the restore request: %w", err)
		}
	}

	if p.Aside != (datadir.Aside{}) {
		if err := checkStopped(h.Dir); err != nil { // the confirmation may have taken long
			return err
		}
		if p.Aside, err = h.SetAside(); err != nil {
			return fmt.Errorf("cannot set the data aside: %w", durable.Explain(err, p.DataDir))
		}
	}

	for _, path := range p.ToDelete {
		if err := os.Remove(path); err != nil {
			return fmt.Errorf("the reset is incomplete: %w; run the command again with write access to that directory", err)
		}
		if err := durable.SyncDir(filepath.Dir(path)); err != nil {
			return err
		}
	}

	if p.AllowsForming {
		if err := h.Dir.AllowForming(); err != nil {
			return fmt.Errorf("the reset is incomplete: %w", durable.Explain(err, p.DataDir))
		}
	}
	return nil
}
