package daemon

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/service"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// backups has this member's scheduled and continuous backups.
type backups struct {
	host    *host.Host
	service atomic.Pointer[service.Service] // nil without --backup-to, and until startBackups

	unavailable error // why checkBackups could not use the destination
}

// startBackups makes this member take backups once it serves clients, if --backup-to is set.
func (a *attempt) startBackups(context.Context) error {
	c := a.host.Config
	if c.BackupTo == "" {
		return nil
	}

	s := service.New(a.ctx, service.Options{
		ID: a.host.ID.MemberID, Member: a.member, Node: a.node, Machine: a.machine, Mesh: a.mesh,
		Memory: a.process.memory, Registry: a.registry, Log: a.log,

		Ready: a.originKnown, StartedAt: a.startedAt, Adopting: a.host.Adopting(), RequestTimeout: c.RequestTimeout(),

		Destination: c.BackupTo, Every: cmp.Or(c.BackupEvery, config.DefaultBackupEvery), Keep: cmp.Or(c.BackupKeep, backup.DefaultKeep),
		Continuous: c.BackupContinuous, MaxLoss: config.BackupMaxLoss(c),
		RestoreFromIsSet: func() bool { return c.RestoreFrom != "" && !a.host.Request.Waits() },
	})
	a.backups.service.Store(s)
	a.onCloseIndependent("backups", s.Stop)

	err := s.SetUp(a.backups.loader(config.BackupStartTimeout))
	if !config.BackupOutage(err) {
		return err
	}
	s.Retry(err, a.backups.loader(config.BackupLoadTimeout))
	return nil
}

func (b *backups) loader(timeout time.Duration) service.Loader {
	return func(ctx context.Context) (backup.Options, error) {
		o, err := config.LoadBackupOptions(ctx, b.host.Config, timeout)
		if err != nil {
			return o, err
		}

		o.Cluster = b.host.ID.ClusterID
		o.Now = b.host.Now
		o.Dir, err = filepath.Abs(b.host.Dir.BackupPath()) // the log names the files there
		return o, err
	}
}

// retainForBackup is raftstore.Config.Retain. Until continuous backup has started, it keeps the whole log.
func (b *backups) retainForBackup() uint64 {
	if s := b.service.Load(); s != nil {
		if index, known := s.Retain(); known {
			return index
		}
	}
	if b.host.Config.BackupContinuous {
		return 1
	}
	return 0
}

// takeHandler returns api.Options.TakeBackup, which is nil without --backup-to.
func (b *backups) takeHandler() func(context.Context) (*conclavepb.TakeBackupResponse, error) {
	if s := b.service.Load(); s != nil {
		return s.Take
	}
	return nil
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
