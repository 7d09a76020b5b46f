package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore"
)

// Options are options for Recover.
type Options struct {
	// Survivors are the data directories of other stopped members, for comparison.
	Survivors []string
	// SkipDiscovery recovers without asking the hosts that discovery lists.
	SkipDiscovery bool
	// Backups has the member's --backup-to, and the settings for access to it. It is not part of the configuration,
	// because no mistake in it may stop a recovery.
	Backups config.Config
	// IgnoreNewerBackups recovers although the backups have changes that the member lacks.
	IgnoreNewerBackups bool
	// Confirm is called with the planned result before anything is changed. If it returns an
	// error, Recover stops. Nil: no confirmation.
	Confirm  func(Result) error
	Progress func(done, total int64) // may be nil

	forced bool              // by --force-new-cluster
	newCAs bool              // see chooseCAs
	onStep func(step string) // called after each step, in tests

	backupsTimeout time.Duration // replaces the constant, in tests
}

// Result describes what a surviving member becomes.
type Result struct {
	offline.Recovered
	Name string
	// The IDs before and after.
	OldCluster, OldMember, ClusterID, MemberID uint64
	// Kept is the directory with everything that the member had before.
	Kept string
	// Whole: a majority of the voters' logs was compared, so no acknowledged write is missing.
	Whole bool
	// Diverged: the member stopped because other members continued a different history. Writes
	// that they acknowledged are missing, whatever their revision.
	Diverged bool
	// NewCAs: the peer CA is not valid, so the member creates new CAs when it starts with the new secret.
	NewCAs bool
	// CAWarning says why the new cluster cannot serve clients with the CAs that it keeps, or is "".
	CAWarning string
	// NewerBackups describes the backups that Options.IgnoreNewerBackups gives up, or is "".
	NewerBackups string
	// BackupsUnchecked is why the member could not be compared with its backups, or "".
	BackupsUnchecked string
	// Finished: Recover finished an earlier, interrupted Recover. Recovered is empty then.
	Finished bool
}

// Recover turns a stopped member, whose cluster has lost its quorum permanently, into a new
// cluster with one member. cfg has its directories, and the certificates for requests to the
// other members. Recover refuses if a majority still exists, or if another survivor or the backups
// are newer. Unless it returns nil, the member's data is unchanged. After a crash, the next start or the
// next Recover finishes the work or begins again.
func Recover(ctx context.Context, cfg config.Config, o Options, log zerolog.Logger) (r Result, err error) {
	h, err := host.New(cfg, log)
	if err != nil {
		return r, err
	}
	m := stoppedMember{h}
	path := h.Config.DataDir
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return r, fmt.Errorf("--data-dir %q is not a directory; specify the data directory of the surviving member", path)
	}

	if err := m.Lock(); err != nil {
		return r, err
	}
	defer func() { err = durable.Explain(errors.Join(err, m.Dir.Close()), path) }()

	m.Dir.OnStep = o.onStep
	finished, err := m.Dir.ResumeRecovery(log)
	if err != nil {
		return r, err
	}

	switch err := m.Load(); {
	case err != nil:
		return r, err
	case m.Fresh:
		return r, errNoMember(m.Dir)
	case finished:
		r = resultOf(m.ID, path)
		r.Finished = true
		return r, nil
	}

	if err := m.UseRecordedDiscovery(); err != nil {
		return r, err
	}
	return m.recover(ctx, o)
}

// stoppedMember is a host whose data directory is locked.
type stoppedMember struct{ *host.Host }

// recover does the work in the locked directory of the member.
func (m stoppedMember) recover(ctx context.Context, o Options) (r Result, err error) {
	if step := start.Local(m.inspect(o)); step.Action == start.Refuse {
		return r, step.Problem
	}
	if err := m.Dir.CheckRecoverable(); err != nil {
		return r, err
	}

	// Like any start, first finish a snapshot install that a crash has interrupted.
	if err := raftstore.Recover(m.Dir.WAL, m.Dir.StatePath(), m.Log); err != nil {
		return r, fmt.Errorf("--data-dir %q: %w", m.Dir.Path, err)
	}

	var caWarning string
	if o.newCAs, caWarning, err = m.chooseCAs(o); err != nil {
		return r, err
	}

	var e start.Evidence
	if err := m.decide(ctx, &e, o); err != nil {
		return r, err
	}

	if !o.forced {
		o.Backups.BackupTo = cmp.Or(o.Backups.BackupTo, m.ID.BackupTo)
	}

	next := m.Dir.Successor(m.ID, o.forced)
	next.Recovered.Peers = e.Dir.Peers
	r = resultOf(next, m.Dir.Path)
	r.Diverged = m.ID.Diverged
	r.NewCAs = o.newCAs
	r.CAWarning = caWarning

	err = m.Dir.Recover(next, o.newCAs, o.Progress, func(found offline.Recovered) error {
		r.Recovered = found
		if err := decideWithBackups(ctx, e, o, &r); err != nil {
			return err
		}
		return m.confirm(ctx, o, r)
	}, m.Log)
	return r, err
}

// confirm asks for confirmation, and then checks the other members again: the confirmation may have
// taken hours.
func (m stoppedMember) confirm(ctx context.Context, o Options, r Result) error {
	if o.Confirm == nil {
		return nil
	}
	if err := o.Confirm(r); err != nil {
		return err
	}
	return m.decide(ctx, new(start.Evidence), o)
}

// resultOf returns the Result that a recovered member's identity describes.
func resultOf(id datadir.Identity, dataDir string) Result {
	s := id.Recovered
	return Result{
		Name: id.Name, ClusterID: id.ClusterID, MemberID: id.MemberID,
		OldCluster: s.Clusters[len(s.Clusters)-1], OldMember: s.Member, Kept: filepath.Join(dataDir, s.Kept),
	}
}

// Force applies --force-new-cluster at a start: it is Recover without confirmation, once for a
// data directory.
func Force(ctx context.Context, h *host.Host) error {
	m := stoppedMember{h}
	switch {
	case m.Fresh:
		return fmt.Errorf("--force-new-cluster requires a member with data, but --data-dir %q contains none; remove the flag, or specify the member's directory", m.Dir.Path)
	case m.ID.Forced != "":
		m.Log.Warn().Str("data-dir", m.Dir.Path).Str("acted", m.ID.Forced).
			Msg("ignoring --force-new-cluster: it was already applied to this data directory; remove the flag")
		return nil
	case datadir.IsKept(m.Dir.Path):
		return fmt.Errorf("--force-new-cluster would recover --data-dir %q a second time; remove the flag to undo the recovery, or run \"conclave recover\" to repeat it", m.Dir.Path)
	}

	r, err := m.recover(ctx, Options{forced: true})
	if start.CauseOf(err) == start.OnlyVoter {
		m.ID.Forced = time.Now().UTC().Format(time.RFC3339)
		m.Log.Warn().Str("data-dir", m.Dir.Path).Msg("ignoring --force-new-cluster: this member is already the only voter; remove the flag")
		return m.Record(func(id *datadir.Identity) { id.Forced = m.ID.Forced })
	}
	if err != nil {
		return fmt.Errorf("--force-new-cluster: %w", err)
	}

	m.Log.Warn().Str("cluster-id", fmt.Sprintf("%x", r.ClusterID)).Func(logging.Member("member-id", r.MemberID)).Str("kept", r.Kept).
		Int64("complete-revision", r.Agreed).Time("complete-until", r.AgreedAt).
		Msg("--force-new-cluster created a new single-member cluster; writes after the logged revision may be missing")
	if r.Warning != "" {
		m.Log.Warn().Str("values", r.Warning).Msg("the recovered database lacks some values")
	}
	return m.Load()
}

func errNoMember(dir *datadir.Dir) error {
	if request, _ := dir.RestoreRequest(); request != nil { // an unreadable one cannot name the data either
		refusal := problem.New("set-aside", "--data-dir %q contains no member, because conclave restore has set its data aside", dir.Path)
		return refusal.With(problem.Do("to recover instead, first move the data back, as this command prints").RunOnHost("conclave", "restore", "--cancel"))
	}
	return fmt.Errorf("--data-dir %q contains no member; specify the data directory of a surviving member", dir.Path)
}
