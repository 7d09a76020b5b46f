package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/api"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/datadir"
	"github.com/conclave-kv/conclave/internal/rebuild"
	"github.com/conclave-kv/conclave/internal/restore"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// Calls between the daemons of members. The numbers are part of the protocol between members.
// Other packages have the other numbers, and a test in internal/floorplan checks them all.
const (
	// kindBackup tells a member the newest backup, and asks for the one that it knows.
	kindBackup mesh.Kind = 13
	// kindJoin asks a member to answer the holder of a join token.
	kindJoin mesh.Kind = 14
	// kindSegments tells a member the progress of continuous backup, and asks for what it knows.
	kindSegments mesh.Kind = 60
	// kindTakeBackup asks the leader to take a backup now.
	kindTakeBackup mesh.Kind = 61
)

func (d *Daemon) startMesh(context.Context) error {
	claims := raftstore.NewClaims()
	if !d.host.Fresh {
		var err error
		if claims, err = raftstore.LoadClaims(d.host.Dir.ClaimsPath()); err != nil {
			return fmt.Errorf("--data-dir %q: %w", d.host.Dir.Path, err)
		}
	}
	d.claims, d.ranBefore = claims, d.host.ID.Started
	d.loadConsent()
	if d.restores() {
		d.restoring.Store(&restore.Status{Phase: restore.Empty, Settings: d.restoreSettings()})
	}
	o := mesh.Config{
		Self:            d.host.ID.MemberID,
		ClusterID:       d.host.ID.ClusterID,
		Instance:        d.host.ID.Instance,
		Incarnation:     d.incarnation,
		Plan:            d.host.ID.PlanText(),
		ServerTLS:       d.peerServer(),
		ClientTLS:       d.security.peerClient(),
		Refusal:         d.security.refusal(),
		Admit:           d.authorizePeer,
		Addresses:       d.moreAddresses,
		Plaintext:       d.mayDialPlain,
		Dial:            d.host.Dialer(),
		HTTP:            http.HandlerFunc(d.peerHTTP),
		HTTPHeader:      successorHeader(d.host.ID),
		Guests:          d.guests(),
		ElectionTimeout: d.host.Config.ElectionTimeout,
		Log:             d.log,
		Registry:        d.registry,
	}
	if s := d.security.settings; s != nil {
		o.Revoked = s.PeerRevoked
	}
	if r := d.security.renewer; r != nil {
		o.PeerID, o.Renew = r.PeerID, r.Refused
	}
	d.mesh = raftstore.NewMesh(o)
	d.onClose("peer connections", d.mesh.Close)
	d.answerJoins()
	rebuild.Announce(d.mesh)
	d.openRemains()
	removed := d.formerMembers()
	d.mesh.KnowRemoved(removed)
	for _, ln := range d.peers {
		d.mesh.Serve(ln)
	}
	peers := make(map[uint64][]string)
	for _, m := range d.host.ID.Members {
		if m.ID != d.host.ID.MemberID && !removed(m.ID) && !d.restores() {
			peers[m.ID] = m.PeerURLs
		}
	}
	d.mesh.SetPeers(peers)
	d.work.Go(d.watchSuccessor)
	if d.discovered != nil {
		d.work.Go(d.rediscover)
	}
	d.work.Go(func() {
		select {
		case err := <-d.mesh.Duplicate():
			d.fail(fmt.Errorf("--data-dir %q: %w", d.host.Dir.Path, err))
		case <-d.ctx.Done():
		}
	})
	return nil
}

// peerServer returns the TLS settings of the peer port. The port uses TLS if any of its URLs
// requires it. As in etcd, certificates are ignored for plain URLs, with a warning.
func (d *Daemon) peerServer() func() *tls.Config {
	if _, ok := config.FirstSecure(d.host.Config.ListenPeerURLs); !ok {
		return nil
	}
	return d.security.peerServer()
}

// agreeFirstStart waits until a majority of the planned members has the same plan. It writes
// nothing to the disk before that.
func (d *Daemon) agreeFirstStart(ctx context.Context) error {
	defer d.discardIfOlder(ctx)
	if err := d.checkFirstLogin(); err != nil {
		return err
	}
	former, err := d.host.FormerMembership()
	if err != nil {
		return err
	}
	agreement := raftstore.FirstStart{
		Mesh:     d.mesh,
		Claims:   d.claims,
		Self:     d.host.ID.MemberID,
		Instance: d.host.ID.Instance,
		Joining:  d.host.ID.Joining,
		All:      former != nil || d.restoredByAll() || d.host.Fresh && !d.host.ID.Joining && d.host.Config.InitialClusterState == ClusterStateAuto && !d.consent.Consented,
		Prepare: func() error {
			if err := errors.Join(d.awaitMatchingPeers(ctx), d.checkNoSuccessor(), d.checkFormerPeers(ctx, former)); err != nil {
				return err
			}
			return d.host.Dir.Save(d.host.ID)
		},
		Undo:       func() { d.host.Dir.Discard() },
		ClaimsPath: d.host.Dir.ClaimsPath(),
		Hopeless: func(err error) bool {
			return errors.Is(err, certificate.ErrForeign) || errors.Is(err, certificate.ErrOtherMember)
		},
		Waiting: d.status.setMissing,
		Log:     d.log,
	}
	all := agreement
	for _, m := range d.host.ID.Members {
		all.Members = append(all.Members, m.ID)
	}
	agreement.Members = slices.DeleteFunc(slices.Clone(all.Members), func(id uint64) bool {
		return id != d.host.ID.MemberID && slices.Contains(d.host.ID.Learners, id)
	})
	if slices.Contains(d.host.ID.Learners, d.host.ID.MemberID) { // the others can start without this member
		agreement.Joining = true
	}
	if d.host.ID.Joining {
		agreement.Members = append(slices.Clone(d.witnesses), d.host.ID.MemberID)
	}
	err = d.host.Dir.CheckState()
	if d.host.ID.Started && err != nil && !d.host.Dir.HasLog() { // if the log exists, the state is rebuilt from it
		return fmt.Errorf("--data-dir %q has lost the database of member %s (%s): %w; restore the directory, or run \"conclave member readmit %[2]s\" on the cluster and start this host with an empty data directory and the flags that the command prints", d.host.Dir.Path, d.host.ID.Name, hex(d.host.ID.MemberID), err)
	}
	d.founding.Store(d.host.Restored() && !d.host.ID.Joining)
	defer d.founding.Store(false)
	if d.host.ID.Started || !d.host.Fresh && err == nil && !d.host.Restored() { // a restored state exists before any agreement
		d.claims.Serve(d.mesh)
	} else if err := agreement.Agree(ctx); err != nil {
		return fmt.Errorf("start of member %s (%s): %w", d.host.ID.Name, hex(d.host.ID.MemberID), d.explainRefusal(err))
	}
	d.work.Go(func() { all.TellAll(d.ctx) })
	return d.awaitMatchingPeers(ctx)
}

// checksumLevel reports whether this member has ever been at fsm.ChecksumLevel. It needs no state file.
func (d *Daemon) checksumLevel() bool { return d.host.Recorded().Format >= datadir.ChecksumFormat }

// openMachine opens the state file.
func (d *Daemon) openMachine() (*fsm.Machine, error) {
	if err := raftstore.Recover(d.host.Dir.WAL, d.host.Dir.StatePath(), d.log); err != nil {
		return nil, err
	}
	if err := d.checkState(); err != nil {
		return nil, err
	}
	return fsm.Open(fsm.Options{
		Path: d.host.Dir.StatePath(), Quota: config.StateFileBound(d.host.Config),
		PruneStep: member.PruneStep(d.host.Config.CompactionBatchLimit), PruneApart: true,
		Checksums:       d.checksumLevel(),
		HashCompactions: true, CompressValues: d.host.Config.CompressValues, Halted: d.fail, Losses: d.note.Losses, Log: d.log,
	})
}

// openState opens the state file and the log, and starts the member.
func (d *Daemon) openState(context.Context) error {
	d.opening.Store(d.ranBefore)
	machine, err := d.openMachine()
	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", d.host.Dir.Path, err)
	}
	if err := d.resolveFirstState(machine.View().ClusterVersion != "" || d.host.ID.Incarnation != "" && d.ranBefore); err != nil {
		return errors.Join(err, machine.Close())
	}
	d.machine = machine
	d.checkQuota(machine.Used())
	d.table.Store(machine)
	if !d.host.ID.Started || len(d.host.Recorded().ClientURLs) == 0 { // from here on the member may vote
		// Only the record changes: other goroutines already read d.host.ID.
		if err := d.host.Record(func(id *datadir.Identity) { id.Started, id.ClientURLs = true, d.host.ID.ClientURLs }); err != nil {
			return errors.Join(err, machine.Close())
		}
	}
	d.opening.Store(true)
	d.onClose("state file", d.closing("state file", machine.Close))
	d.mesh.KnowRemoved(func(id uint64) bool { return machine.View().Members.Removed(id) })
	d.member = member.New(d.memberConfig(), d.mesh, machine)
	d.node, err = raftstore.Open(raftstore.Config{
		Dir:                    d.host.Dir.WAL,
		State:                  d.host.Dir.StatePath(),
		SnapshotCount:          d.host.Config.SnapshotCount,
		SnapshotCatchUpEntries: d.host.Config.SnapshotCatchUpEntries,
		Retain:                 d.retainForBackup,
		CommitAwaited:          d.member.AwaitsCommits,
		Self:                   d.host.ID.MemberID,
		Mesh:                   d.mesh,
		Machine:                machine,
		Bootstrap:              d.host.ID.Configuration(),
		Join:                   d.host.ID.Joining,
		OpenTerm:               func(term uint64) []byte { return member.OpenTerm(d.host.ID.MemberID, term) },
		ElectionTimeout:        d.host.Config.ElectionTimeout,
		RequestTimeout:         d.host.Config.RequestTimeout(),
		PreVote:                d.host.Config.PreVote,
		Zone:                   d.host.Config.Zone,
		LeaderPriority:         d.host.Config.LeaderPriority,
		Applied:                func(took time.Duration) { machine.Stats().Took(took.Seconds()) },
		SlowApply:              cmp.Or(d.host.Config.WarnApply, 1),
		Fatal:                  d.fail,
		Log:                    d.log,
		Registry:               d.registry,
	})
	if err != nil {
		return fmt.Errorf("--data-dir %q: %w", d.host.Dir.Path, err)
	}
	d.onClose("member", d.member.Stop)
	d.onClose("raft", d.closing("raft", d.node.Close))
	d.member.Start(d.node)
	d.running.Store(d.member)
	d.assistRepairs()
	d.work.Go(d.logLeaders)
	d.work.Go(d.watchRemoval)
	d.work.Go(d.rememberCluster)
	d.work.Go(d.maintainZone)
	d.work.Go(func() {
		d.announceMove()
		d.finishTLSMigration()
	})
	d.claims.KnowStarted(func(id uint64) bool {
		m, ok := d.member.View().Members.Get(id)
		return ok && m.Name != ""
	})
	return nil
}

func (d *Daemon) memberConfig() member.Config {
	c := &d.host.Config
	keep, _ := config.Compaction(d.host.Config) // Validate has checked both
	jwt, _ := config.JWT(d.host.Config)
	return member.Config{
		ID:              d.host.ID.MemberID,
		ClusterID:       d.host.ID.ClusterID,
		Name:            d.host.ID.Name,
		ClientURLs:      d.host.ID.ClientURLs,
		RequestTimeout:  c.RequestTimeout(),
		MaxRequestBytes: int(c.MaxRequestBytes),
		Quota:           c.QuotaBackendBytes,
		Compaction:      keep,
		CompactionBatch: c.CompactionBatchLimit,
		CompactionSleep: c.CompactionSleepInterval,
		StrictReconfig:  c.StrictReconfigCheck,
		MaxLearners:     int(c.MaxLearners),
		MemberID:        bootstrap.MemberID,
		SameURL:         bootstrap.SameURL,

		InitialCorruptCheck:  c.InitialCorruptCheck,
		CompactHashCheck:     c.CompactHashCheck,
		CompactHashCheckTime: c.CompactHashCheckTime,
		CorruptCheckTime:     c.CorruptCheckTime,

		Repairs:       d.repairs(),
		ScrubInterval: c.ScrubInterval,
		ScrubFiles:    d.repairFiles,
		Remains:       d.remainsOf,

		BackgroundDefrag: c.BackgroundDefrag,
		DefragAtStart:    int64(c.DefragAtStart) << 20,

		ElectionTimeout:  c.ElectionTimeout,
		ReplaceDeadAfter: c.ReplaceDeadAfter,
		Autopilot:        d.autopilotOptions(),
		Acted:            d.recordActions(),
		Ready:            d.ready,

		Passwords: d.passwords(),
		JWT:       jwt,
		TokenTTL:  time.Duration(c.AuthTokenTTL) * time.Second,

		MinPassword: int(c.AuthMinPasswordLength),
		Caller:      api.Caller(d.certificateUser()),

		First:      d.first.want,
		Founding:   !d.ranBefore && !d.host.ID.Joining,
		FirstBatch: firstBatch(),
		Fatal:      d.fail,
		Log:        d.log,
		Registry:   d.registry,
	}
}

// passwords returns the hashing of passwords with BcryptCost. If that is invalid, it logs that
// and uses the default cost, as etcd does.
func (d *Daemon) passwords() *token.Passwords {
	cost := int(d.host.Config.BcryptCost)
	if cost < token.MinCost || cost > token.MaxCost {
		d.log.Warn().Int("given", cost).Int("used", token.DefaultCost).Msgf("--bcrypt-cost must be between %d and %d; using the default", token.MinCost, token.MaxCost)
		cost = token.DefaultCost
	}
	return token.NewPasswords(cost)
}

// firstBatch returns the first number for batch IDs. These IDs distinguish batches that run at
// the same time. Two members, or a member before and after a restart, would only collide if
// their random numbers out of 2^64 were close together.
func firstBatch() uint64 {
	var seed [8]byte
	rand.Read(seed[:]) // never fails: crypto/rand stops the process instead
	return binary.BigEndian.Uint64(seed[:])
}
