package service

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/shipper"
	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Calls between members. The numbers are part of their protocol, and a test in test/floorplan checks them all.
const (
	// kindBackup tells a member the newest backup, and asks for the one that it knows.
	kindBackup mesh.Kind = 13
	// kindSegments tells a member the progress of continuous backup, and asks for what it knows.
	kindSegments mesh.Kind = 60
	// kindTakeBackup asks the leader to take a backup now.
	kindTakeBackup mesh.Kind = 61
)

// retryInterval is the time between attempts to read the credentials and keys for backups.
const retryInterval = 5 * time.Second

// Options describe a member, and the settings of its backups that are known without reading a file.
type Options struct {
	ID       uint64
	Member   *member.Member
	Node     *raftstore.Node
	Machine  *fsm.Machine
	Mesh     *raftstore.Mesh
	Memory   *budget.Budget
	Registry prometheus.Registerer
	Log      zerolog.Logger

	Ready          <-chan struct{} // closed once clients are served, and the cluster has recorded its origin
	StartedAt      time.Time       // when the member started
	Adopting       bool            // the cluster is about to adopt the built-in CA
	RequestTimeout time.Duration

	Destination string        // --backup-to
	Every       time.Duration // --backup-every
	Keep        string        // --backup-keep
	Continuous  bool          // --backup-continuous
	MaxLoss     time.Duration // --backup-max-loss
	// RestoreFromIsSet reports whether the member's own settings have --restore-from.
	RestoreFromIsSet func() bool
}

// A Loader opens the destination, and reads the keys. The Service adds the fields that describe the running member.
type Loader func(context.Context) (backup.Options, error)

// Service runs the scheduled and continuous backups of one member.
type Service struct {
	source

	shipper atomic.Pointer[shipper.Shipper] // nil without Continuous
	take    atomic.Pointer[takeFunc]        // set by SetUp or Retry

	// Both contexts end with the shutdown: scheduling at its beginning, and shipping once the client port is closed.
	scheduling, shipping         context.Context
	stopScheduling, stopShipping context.CancelFunc
	tasks                        sync.WaitGroup
}

// New returns a Service that takes no backup until SetUp succeeds. ctx ends when the member begins to stop. The
// caller must call Stop after it has closed the client port.
func New(ctx context.Context, o Options) *Service {
	b := &Service{source: source{Options: &o, restores: &testRestores{memory: o.Memory}}}
	b.scheduling, b.stopScheduling = context.WithCancel(ctx)
	b.shipping, b.stopShipping = context.WithCancel(context.WithoutCancel(ctx))
	o.Registry.MustRegister(restorableMetrics(o.Member.RaftReport))
	return b
}

// Stop ends the backups, and waits for them.
func (b *Service) Stop() {
	b.stopScheduling()
	b.stopShipping()
	b.tasks.Wait()
}

// Retry reports the error of SetUp in the member's status, and repeats SetUp in the background until it succeeds.
func (b *Service) Retry(cause error, load Loader) {
	b.Log.Warn().Err(cause).Msg("cannot set up backups; serving without them, and retrying")
	b.reportSetupFailure(cause)

	b.tasks.Go(func() {
		for wait.For(b.scheduling, retryInterval) {
			err := b.SetUp(load)
			if err == nil {
				b.Log.Info().Msg("backups are set up")
				return
			}
			b.reportSetupFailure(err)
		}
	})
}

// SetUp starts the backups, which begin once the member serves clients. If it fails, it has started nothing.
func (b *Service) SetUp(load Loader) error {
	o, err := load(b.scheduling)
	if err != nil {
		return err
	}

	o.ID = b.ID
	o.Log = b.Log
	o.Incarnation = func() string { return b.Member.View().BranchID() }
	keeper, err := b.newKeeper(o)
	if err != nil {
		return err
	}

	if !o.Own {
		b.Mesh.Handle(kindBackup, func(_ context.Context, _ uint64, payload []byte) ([]byte, error) {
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
	if b.Adopting {
		b.runBackups(b.scheduling, func(ctx context.Context) { b.backUpAdoption(ctx, keeper) })
	}
	return nil
}

// runBackups calls run once Ready is closed.
func (b *Service) runBackups(ctx context.Context, run func(context.Context)) {
	b.tasks.Go(func() {
		select {
		case <-b.Ready:
			run(ctx)
		case <-ctx.Done():
		}
	})
}
