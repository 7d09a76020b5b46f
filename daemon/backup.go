package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/shipper"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// backupQueryTimeout bounds how long the other members may take to report their newest backup.
const backupQueryTimeout = 5 * time.Second

// setupRetryInterval is the time between attempts to read the credentials and keys for backups.
const setupRetryInterval = 5 * time.Second

type takeFunc = func(context.Context) (*conclavepb.TakeBackupResponse, error)

// backups has this member's scheduled and continuous backups.
type backups struct {
	host     *host.Host
	log      zerolog.Logger
	registry prometheus.Registerer
	ready    <-chan struct{} // closed once clients are served
	source   backupSource    // set by start

	shipper atomic.Pointer[shipper.Shipper] // nil without --backup-continuous
	take    atomic.Pointer[takeFunc]        // nil without --backup-to

	// Both contexts end with the shutdown: scheduling at its beginning, and shipping once the client port is closed.
	scheduling, shipping         context.Context
	stopScheduling, stopShipping context.CancelFunc
	tasks                        sync.WaitGroup

	unavailable error // why checkBackups could not use the destination
}

// startBackups makes this member take backups once it serves clients, if --backup-to is set.
func (a *attempt) startBackups(context.Context) error {
	if a.host.Config.BackupTo == "" {
		return nil
	}
	a.onCloseIndependent("backups", a.backups.stop)
	return a.backups.start(a.ctx, backupSource{
		host: a.host, member: a.member, node: a.node, machine: a.machine, mesh: a.mesh,
		restores: &testRestores{memory: a.process.memory}, startedAt: a.startedAt, founding: !a.ranBefore && !a.host.ID.Joining,
	})
}

// stop must follow start, even if that has failed.
func (b *backups) stop() {
	b.stopScheduling()
	b.stopShipping()
	b.tasks.Wait()
}

func (b *backups) start(ctx context.Context, source backupSource) error {
	b.source = source
	b.scheduling, b.stopScheduling = context.WithCancel(ctx)
	b.shipping, b.stopShipping = context.WithCancel(context.WithoutCancel(ctx))
	b.registry.MustRegister(restorableMetrics(b.source.member.RaftReport))

	err := b.setUp(config.BackupStartTimeout)
	if !config.BackupOutage(err) {
		return err
	}
	b.log.Warn().Err(err).Msg("cannot set up backups; serving without them, and retrying")
	b.reportSetupFailure(err)
	b.tasks.Go(b.retrySetup)
	return nil
}

func (b *backups) retrySetup() {
	for wait.For(b.scheduling, setupRetryInterval) {
		err := b.setUp(config.BackupLoadTimeout)
		if err == nil {
			b.log.Info().Msg("backups are set up")
			return
		}
		b.reportSetupFailure(err)
	}
}

// setUp starts the backups. If it fails, it has started nothing.
func (b *backups) setUp(timeout time.Duration) error {
	o, err := config.LoadBackupOptions(b.scheduling, b.host.Config, timeout)
	if err != nil {
		return err
	}
	if o.Dir, err = filepath.Abs(b.host.Dir.BackupPath()); err != nil { // the log names the files there
		return err
	}

	o.Cluster = b.host.ID.ClusterID
	o.ID = b.host.ID.MemberID
	o.Now = b.host.Now
	o.Log = b.log
	o.Incarnation = func() string { return b.source.member.View().BranchID() }
	keeper, err := b.newKeeper(o)
	if err != nil {
		return err
	}

	if !o.Own {
		b.source.mesh.Handle(kindBackup, func(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
			g, err := decodeBackup(payload)
			if err != nil {
				return nil, err
			}
			return proto.Marshal(encodeBackup(keeper.Heard(g)))
		})
	}

	b.reportBackups(keeper, o)
	b.serveTake(keeper, o.Own)

	b.runBackups(b.scheduling, keeper.Run)
	b.runBackups(b.scheduling, func(ctx context.Context) {
		backUpLosses(ctx, b.lostValues, func() { _, _ = keeper.Take(ctx) }) // the keeper logs a failure, and retries
	})
	if b.host.Adopting() {
		b.runBackups(b.scheduling, func(ctx context.Context) { b.source.backUpAdoption(ctx, keeper) })
	}
	return nil
}

// runBackups calls run once this member serves clients.
func (b *backups) runBackups(ctx context.Context, run func(context.Context)) {
	b.tasks.Go(func() {
		select {
		case <-b.ready:
			b.awaitIncarnation(ctx)
			run(ctx)
		case <-ctx.Done():
		}
	})
}

// checkBackups refuses a start without data if the destination can never work. One that is only unavailable is left
// to checkFounder. A member with data does not wait for its destination: its backups report what is wrong.
func (b *backups) checkBackups(ctx context.Context) error {
	if b.host.Config.BackupTo == "" || !b.host.Fresh {
		return nil
	}
	o, err := config.BackupOptions(b.host.Config)
	if err == nil {
		if err = o.Validate(ctx); err != nil {
			err = fmt.Errorf("--backup-to: %w", err)
		}
	}
	if config.Unavailable(err) {
		b.unavailable = err
		return nil
	}
	return err
}

// checkFounder refuses to form a cluster while the destination is unavailable. Other members report the failing
// backups instead.
func (b *backups) checkFounder(ctx context.Context) error {
	if b.unavailable == nil || !b.host.FormsCluster() {
		return nil
	}
	b.unavailable = nil // it may have been repaired during peer discovery
	if err := b.checkBackups(ctx); err != nil {
		return err
	}
	return b.unavailable
}

// incarnationTimeout bounds how long the first backup of a new cluster waits for its incarnation ID.
const incarnationTimeout = 5 * time.Second

// awaitIncarnation waits until a new cluster has committed its incarnation ID, which it does as soon as all
// founding members have started. After a timeout, the backup is taken without the ID.
func (b *backups) awaitIncarnation(ctx context.Context) {
	if b.source.member.View().Level > fsm.FirstLevel && !b.source.founding {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, incarnationTimeout)
	defer cancel()
	for b.source.member.View().Incarnation == "" {
		if !wait.For(ctx, 10*time.Millisecond) {
			return
		}
	}
}

// backupSource gives package backup access to this member.
type backupSource struct {
	host      *host.Host
	member    *member.Member
	node      *raftstore.Node
	machine   *fsm.Machine
	mesh      *raftstore.Mesh
	restores  *testRestores
	startedAt time.Time // when the member started
	founding  bool      // this is the first start of a founding member
}

func (s backupSource) Leads() (bool, <-chan struct{}) {
	changed := s.member.LeaderChanged()
	return s.member.Leader() == s.host.ID.MemberID, changed
}

func (s backupSource) Save(ctx context.Context, path string) (int64, error) {
	found, err := s.member.SaveSnapshot(ctx, path)
	return found.StoreRevision, err
}

func (s backupSource) IsolatedSince(ctx context.Context) time.Time {
	if s.member.Stuck() != 0 || (s.member.Leader() != 0 && s.Sync(ctx) == nil) {
		return time.Time{}
	}
	if e, _, _ := s.node.AppliedEntry(s.member.View().Applied); !e.Time.IsZero() {
		return e.Time
	}
	return s.startedAt // the entry came in a snapshot; backups run only once the member has caught up
}

func (s backupSource) Try(ctx context.Context, path, dir string) error {
	return s.restores.run(ctx, ofSnapshot, s.member.View().KV.IndexBytes(), func() error {
		err := s.member.TrySnapshot(ctx, path, dir)
		if errors.Is(err, member.ErrSnapshotDiffers) {
			return fmt.Errorf("%w: %w", backup.ErrDiffers, err)
		}
		return err
	})
}

func (s backupSource) Stored(g backup.Good) { s.member.BackedUp(g.At) }

// Tell asks all members at once. A member that does not respond counts as knowing no backup.
// Older versions do not know the request.
func (s backupSource) Tell(ctx context.Context, g backup.Good) (newest backup.Good) {
	payload, err := proto.Marshal(encodeBackup(g))
	if err != nil {
		return newest
	}
	s.broadcast(ctx, kindBackup, payload, func(answer []byte) {
		known, err := decodeBackup(answer)
		if err == nil && known.At.After(newest.At) {
			newest = known
		}
	})
	return newest
}

// broadcast calls all other members concurrently, and passes their answers to use as they arrive, one at a time.
func (s backupSource) broadcast(ctx context.Context, kind mesh.Kind, payload []byte, use func(resp []byte)) {
	ctx, cancel := context.WithTimeout(ctx, backupQueryTimeout)
	defer cancel()

	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, m := range s.member.View().Members.All() {
		if m.ID == s.host.ID.MemberID {
			continue
		}
		wg.Go(func() {
			if resp, err := s.mesh.Call(ctx, m.ID, kind, payload); err == nil {
				mu.Lock()
				defer mu.Unlock()
				use(resp)
			}
		})
	}
	wg.Wait()
}

func encodeBackup(g backup.Good) *conclavepb.BackupNews {
	if g.At.IsZero() {
		return &conclavepb.BackupNews{}
	}
	return &conclavepb.BackupNews{Name: g.Name.String(), Bytes: g.Size, AgeSeconds: time.Since(g.At).Seconds(), Settings: g.Settings}
}

func decodeBackup(payload []byte) (g backup.Good, err error) {
	var m conclavepb.BackupNews
	if err := proto.Unmarshal(payload, &m); err != nil || m.Name == "" {
		return g, err
	}
	name, ok := backup.ParseName(m.Name)
	if !ok {
		return g, fmt.Errorf("%q is not a valid backup name", m.Name)
	}
	return backup.Good{Name: name, Size: m.Bytes, Settings: m.Settings, At: time.Now().Add(-time.Duration(m.AgeSeconds * float64(time.Second)))}, nil
}
