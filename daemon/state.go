package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/member/repair/rebuild"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// kindJoin asks a member to answer the holder of a join token. The number is part of the protocol between members.
// Other packages have the other numbers, and a test in test/floorplan checks them all.
const kindJoin mesh.Kind = 14

func (a *attempt) startMesh(context.Context) error {
	claims := raftstore.NewClaims()
	if !a.host.Fresh {
		var err error
		if claims, err = raftstore.LoadClaims(a.host.Dir.ClaimsPath()); err != nil {
			return fmt.Errorf("--data-dir %q: %w", a.host.Dir.Path, err)
		}
	}

	a.host.RecordStart()
	a.gate.claims = claims
	a.ranBefore = a.host.ID.Started
	a.reporter.loadConsent()
	restores := a.step.Action == start.Restore
	if restores {
		a.restorer.published.Store(a.restorer.emptyStatus())
	}

	o := mesh.Config{
		Self:            a.host.ID.MemberID,
		ClusterID:       a.host.ID.ClusterID,
		Instance:        a.host.ID.Instance,
		Starts:          a.host.ID.Starts,
		Incarnation:     a.incarnation,
		Awaits:          a.awaits,
		ClusterLevel:    a.clusterLevel,
		Plan:            a.host.ID.Plan().String(),
		Admit:           a.gate.authorizePeer,
		Rejected:        a.gate.rejectCopy,
		Copy:            a.gate.onDuplicate,
		Addresses:       a.urlUpdater.withFallbackURLs,
		Remembered:      a.openAddressCache(),
		Plaintext:       a.urlUpdater.mayDialPlain,
		Dial:            a.host.Dialer(),
		HTTP:            http.HandlerFunc(a.reporter.peerHTTP),
		HTTPHeader:      successorHeader(a.host.ID),
		Guests:          a.security.guests(),
		ElectionTimeout: a.host.Config.ElectionTimeout,
		Log:             a.log,
		Registry:        a.registry,
	}
	if restores { // a host that has restored first rejects this one's certificate, and the restorer reports real obstacles
		o.Log = a.log.Level(max(a.log.GetLevel(), zerolog.ErrorLevel))
	}
	a.security.secureMesh(&o)
	a.mesh = raftstore.NewMesh(o)
	a.onClose("peer connections", a.mesh.Close)

	a.security.registerJoinHandler()
	a.security.startAdoptionService()
	a.security.trackCertificates()
	rebuild.ServeStarting(a.mesh)
	a.repairer.openSalvage()

	removed := a.repairer.formerMembers()
	a.mesh.KnowRemoved(removed)
	for _, ln := range a.peers {
		a.mesh.Serve(ln)
	}

	peers := make(map[uint64][]string)
	for _, m := range a.host.ID.Members {
		if m.ID != a.host.ID.MemberID && !removed(m.ID) && !restores {
			peers[m.ID] = m.PeerURLs
		}
	}
	a.mesh.SetPeers(peers)

	if !restores {
		a.wg.Go(a.watcher.watch)
	}
	if a.candidate != nil && a.candidate.Revocable() {
		a.candidate.WatchPlan(a.ctx, &a.wg, a.fail)
	}
	return nil
}

// linkTo returns the status of the peer with an ID, or the zero value.
func linkTo(peers []mesh.PeerStatus, id uint64) mesh.PeerStatus {
	if i := slices.IndexFunc(peers, func(p mesh.PeerStatus) bool { return p.ID == id }); i >= 0 {
		return peers[i]
	}
	return mesh.PeerStatus{}
}

func connected(p mesh.PeerStatus) bool { return p.Inbound || p.Outbound }

func (a *attempt) openMachine() (*fsm.Machine, error) {
	if err := raftstore.Recover(a.host.Dir.WAL, a.host.Dir.StatePath(), a.log); err != nil {
		return nil, err
	}
	if err := a.repairer.checkState(); err != nil {
		return nil, err
	}

	machine, err := fsm.Open(fsm.Options{
		Path: a.host.Dir.StatePath(), Quota: config.StateFileBound(a.host.Config),
		PruneStep: member.PruneStep(a.host.Config.CompactionBatchLimit), PruneApart: true,
		Scale:           budget.Scaled,
		Checksums:       true,
		HashCompactions: true, CompressValues: a.host.Config.CompressValues, Halted: a.fail, Losses: a.repairer.note.Losses, Log: a.log,
	})
	if err != nil {
		return nil, err
	}

	if view := machine.View(); view.Applied == 0 {
		a.host.RecordRebuild()
	} else if err := a.host.CheckDatabase(view); err != nil {
		return nil, errors.Join(err, machine.Close())
	}
	return machine, nil
}

// recordLogOpened clears Identity.NewLog, because a later repair of the log may lose its owner.
func (a *attempt) recordLogOpened() error {
	if !a.host.Recorded().NewLog {
		return nil
	}
	return a.host.Record(func(id *datadir.Identity) { id.NewLog = false })
}

// openState opens the state file and the log, and starts the member.
func (a *attempt) openState(context.Context) error {
	a.status.setAdvice("") // the other members have accepted this one
	a.repairer.opening.Store(a.ranBefore)

	machine, err := a.openMachine()
	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", a.host.Dir.Path, err)
	}
	clusterFormed := machine.View().ClusterVersion != "" || (a.host.ID.Incarnation != "" && a.ranBefore)
	if err := a.resolveFirstState(clusterFormed); err != nil {
		return errors.Join(err, machine.Close())
	}
	if err := a.security.checkOldFlags(machine.View()); err != nil {
		return errors.Join(err, machine.Close())
	}

	a.machine = machine
	a.checkQuota(machine.Used())
	a.openedMachine.Store(machine)
	if err := a.host.RecordStarted(a.security.renewer != nil && !a.host.Adopting()); err != nil {
		return errors.Join(err, machine.Close())
	}
	a.dropVoidRequest()
	if err := a.host.Dir.DropRestoredAccess(); err != nil {
		a.log.Warn().Err(err).Msg("cannot delete a file of the restore; it has password hashes")
	}
	a.repairer.opening.Store(true)
	a.onClose("state file", a.logOnError("state file", machine.Close))
	a.mesh.KnowRemoved(func(id uint64) bool { return machine.View().Members.Removed(id) })

	a.member = member.New(a.memberConfig(), a.mesh, machine)
	a.node, err = raftstore.Open(raftstore.Config{
		Dir:                    a.host.Dir.WAL,
		Owner:                  a.host.ID.Instance,
		NewLog:                 a.host.Recorded().NewLog,
		State:                  a.host.Dir.StatePath(),
		SnapshotCount:          a.host.Config.SnapshotCount,
		SnapshotCatchUpEntries: a.host.Config.SnapshotCatchUpEntries,
		Retain:                 a.backups.retainForBackup,
		CommitAwaited:          a.member.AwaitsCommits,
		BeginCommit:            a.member.BeginCommit,
		Self:                   a.host.ID.MemberID,
		Mesh:                   a.mesh,
		Machine:                machine,
		Bootstrap:              a.host.ID.Configuration(),
		Join:                   a.host.ID.Joining,
		OpenTerm:               func(term uint64) []byte { return member.OpenTerm(a.host.ID.MemberID, term) },
		ElectionTimeout:        a.host.Config.ElectionTimeout,
		RequestTimeout:         a.host.Config.RequestTimeout(),
		PreVote:                a.host.Config.PreVote,
		KubernetesNode:         config.KubernetesNode(),
		Zone:                   a.host.Config.Zone,
		LeaderPriority:         a.host.Config.LeaderPriority,
		Applied:                func(took time.Duration) { machine.Stats().Took(took.Seconds()) },
		SlowApply:              cmp.Or(a.host.Config.WarnApply, 1),
		Fatal:                  a.fail,
		Log:                    a.log,
		Registry:               a.registry,
	})
	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", a.host.Dir.Path, err)
	}
	a.onClose("member", a.member.Stop)
	a.onClose("raft", a.logOnError("raft", a.node.Close))

	if err := a.recordLogOpened(); err != nil {
		return err
	}
	a.runMember()
	return nil
}

// runMember starts the member, and the tasks that need it.
func (a *attempt) runMember() {
	a.member.Start(a.node)
	a.running.Store(a.member)
	a.exportHealth()
	a.repairer.assistRepairs()

	a.wg.Go(a.logLeaders)
	a.wg.Go(a.watcher.watchRemoval)
	a.wg.Go(a.persistIncarnation)
	a.wg.Go(a.replicateOrigin)
	a.wg.Go(a.maintainZone)
	a.wg.Go(func() {
		if err := a.urlUpdater.run(a.ctx, a.member, a.mesh); err != nil {
			a.fail(err)
			return
		}
		a.security.finishAdoption(a.ctx)
	})

	a.gate.claims.KnowStarted(func(id uint64) bool {
		m, ok := a.member.View().Members.Get(id)
		return ok && m.Started()
	})
}

func (a *attempt) memberConfig() member.Config {
	c := &a.host.Config
	keep, _ := config.Compaction(a.host.Config) // Validate has checked both
	jwt, _ := config.JWT(a.host.Config)
	return member.Config{
		ID:              a.host.ID.MemberID,
		ClusterID:       a.host.ID.ClusterID,
		Name:            a.host.ID.Name,
		Starts:          a.host.ID.Starts,
		Conflicts:       a.watcher.conflicts,
		Notices:         a.watchNotices(),
		ClientURLs:      a.host.ID.ClientURLs,
		RequestTimeout:  c.RequestTimeout(),
		MaxRequestBytes: int(c.MaxRequestBytes),
		Memory:          a.process.memory,
		Quota:           c.QuotaBackendBytes,
		Compaction:      keep,
		CompactEarly:    c.AutoCompactionRetention == "", // an explicit value is a promise
		CompactedEarly:  a.auditEarlyCompaction,
		CompactionBatch: c.CompactionBatchLimit,
		CompactionSleep: c.CompactionSleepInterval,
		StrictReconfig:  c.StrictReconfigCheck,
		MaxLearners:     int(c.MaxLearners),
		MemberID:        bootstrap.MemberID,
		SameURL:         bootstrap.SameURL,
		BeginChange:     a.security.adoption.BeginChange,

		InitialCorruptCheck:  c.InitialCorruptCheck,
		CompactHashCheck:     c.CompactHashCheck,
		CompactHashCheckTime: c.CompactHashCheckTime,
		CorruptCheckTime:     c.CorruptCheckTime,

		Repairs:       a.repairer.repairs(),
		ScrubInterval: c.ScrubInterval,
		ScrubFiles:    a.repairer.repairFiles,
		Remains:       a.repairer.salvageRecord,

		BackgroundDefrag: c.BackgroundDefrag,
		DefragAtStart:    int64(c.DefragAtStart) << 20,

		ElectionTimeout:  c.ElectionTimeout,
		ReplaceDeadAfter: c.ReplaceDeadAfter,
		Autopilot:        a.autopilotOptions(),
		Acted:            a.recordActions(),
		Ready:            a.ready,

		Passwords: a.passwords(),
		JWT:       jwt,
		TokenTTL:  time.Duration(c.AuthTokenTTL) * time.Second,

		MinPassword: int(c.AuthMinPasswordLength),
		Caller:      api.Caller(a.security.certificateUser()),

		First:      a.firstState.Want,
		FirstBatch: rand.Uint64(), // so that batch IDs do not collide between members, or across a restart
		Fatal:      a.fail,
		Log:        a.log,
		Registry:   a.registry,
	}
}

// passwords returns a password hasher with --bcrypt-cost. Like etcd, it warns and uses the default if that is
// invalid.
func (a *attempt) passwords() *token.Passwords {
	cost := int(a.host.Config.BcryptCost)
	if cost < token.MinCost || cost > token.MaxCost {
		a.log.Warn().Int("given", cost).Int("used", token.DefaultCost).Msgf("--bcrypt-cost must be between %d and %d; using the default", token.MinCost, token.MaxCost)
		cost = token.DefaultCost
	}
	return token.NewPasswords(cost)
}
