package daemon

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/conclavepb"
	"github.com/conclave-kv/conclave/internal/config"
	"github.com/conclave-kv/conclave/internal/shipper"
)

// reportBackups publishes the state of the backups in the member's status and metrics.
func (b *backups) reportBackups(keeper *backup.Keeper, o backup.Options) {
	b.member.ReportBackups(func() *conclavepb.BackupReport {
		r := backupReport(keeper.Stats(), o)
		r.Continuous = b.continuousReport()
		return r
	})
	b.registerBackups(keeper, o.Every)
}

func backupReport(s backup.Stats, o backup.Options) *conclavepb.BackupReport {
	if s.Failure == "" {
		s.Waiting = "" // a snapshot on its way to the store is only named as a last resort
	}
	r := &conclavepb.BackupReport{
		EverySeconds: o.Every.Seconds(), Own: o.Own, Newest: s.Newest(), AgeSeconds: -1, Failure: s.Failure,
		RetentionFailure: s.RetentionFailure, RetentionWarning: s.RetentionWarning, Conflict: s.Conflict, Others: s.Others,
		EncryptedTo: cmp.Or(strings.Join(o.PublicKeys(), ","), "none"),
	}
	if at := s.NewestAt(); !at.IsZero() {
		r.AgeSeconds = time.Since(at).Seconds()
	}
	return r
}

func (b *backups) registerBackups(k *backup.Keeper, every time.Duration) {
	gauge := func(name, help string, of func(backup.Stats) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return of(k.Stats()) })
	}
	stamp := func(at time.Time) float64 {
		if at.IsZero() {
			return 0
		}
		return float64(time.Now().Add(-time.Since(at)).UnixMilli()) / 1000 // the clock may have been set since
	}
	b.registry.MustRegister(
		gauge("conclave_backup_interval_seconds", "Configured interval between backups (--backup-every).", func(backup.Stats) float64 { return every.Seconds() }),
		gauge("conclave_backup_last_success_timestamp_seconds", "Unix time of the newest successful backup known to this member, or 0 if there is none.", func(s backup.Stats) float64 { return stamp(s.Last.At) }),
		gauge("conclave_backup_last_size_bytes", "Size of the newest successful backup.", func(s backup.Stats) float64 { return float64(s.Last.Size) }),
		gauge("conclave_backup_last_duration_seconds", "Duration of this member's last successful backup.", func(s backup.Stats) float64 { return s.Took.Seconds() }),
		gauge("conclave_backup_last_restore_timestamp_seconds", "Unix time of this member's last test restore of a backup, or 0 if there was none.", func(s backup.Stats) float64 { return stamp(s.Tried) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "conclave_backup_failures_total", Help: "Number of failed backups on this member. Each is retried."},
			func() float64 { return float64(k.Stats().Failures) }),
	)
}

// continuousReport returns nil without --backup-continuous.
func (b *backups) continuousReport() *conclavepb.ContinuousReport {
	shipping := b.shipper.Load()
	if shipping == nil {
		return nil
	}
	s := shipping.Stats()
	return &conclavepb.ContinuousReport{
		MaxLossSeconds: config.BackupMaxLoss(b.host.Config).Seconds(), Shipping: s.Shipping, LagSeconds: s.Lag.Seconds(),
		Revision: s.Revision, Failure: s.Failure, UpkeepFailure: s.Upkeep, Damage: s.Damage,
	}
}

func (b *backups) registerShipper(s *shipper.Shipper) {
	counter := func(name, help string, of func(shipper.Stats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(of(s.Stats())) })
	}
	b.registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "conclave_backup_lag_seconds", Help: "Age of the oldest change that continuous backup cannot restore yet. It is 0 on members that do not ship changes."},
			func() float64 { return s.Stats().Lag.Seconds() }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "conclave_backup_max_loss_seconds", Help: "Configured limit of the lag of continuous backup (--backup-max-loss)."},
			config.BackupMaxLoss(b.host.Config).Seconds),
		counter("conclave_backup_segments_total", "Number of segments that this member has shipped.", func(s shipper.Stats) uint64 { return s.Segments }),
		counter("conclave_backup_segment_failures_total", "Number of failed attempts to ship a segment, and of damaged segments found.", func(s shipper.Stats) uint64 { return s.Failures }),
		counter("conclave_backup_gaps_total", "Number of gaps in continuous backup that this member found. Each triggers a snapshot.", func(s shipper.Stats) uint64 { return s.Gaps }),
	)
}
