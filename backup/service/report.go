package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/restorable"
	"github.com/conclave-kv/conclave/backup/shipper"
	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// reportBackups publishes the state of the backups in the member's status and metrics.
func (b *Service) reportBackups(keeper *backup.Keeper, o backup.Options) {
	b.Member.ReportBackups(func() *conclavepb.BackupReport {
		s := keeper.Stats()
		r := backupReport(s, o)
		if r.Stored.Command = backup.Command(b.Destination) != ""; !r.Stored.Command {
			location, _, _ := strings.Cut(b.Destination, "?") // hosts may use different endpoints
			r.Destination = strings.TrimRight(location, "/")
		} else {
			r.Destination = "a command"
			if b.RestoreFromIsSet() {
				r.Conflict = "--restore-from is still set, and a restore cannot read the newer backups of an exec: destination, " +
					"so it would bring back the old state: remove --restore-from"
			}
		}

		r.Keep = b.Keep
		r.TestRestoreNotRun = b.restores.notRun()
		r.Continuous = b.continuousReport(s.Last.Name)
		return r
	})

	b.registerBackups(keeper, o.Every)
}

// reportSetupFailure makes the status and requests for a backup say why there are none.
func (b *Service) reportSetupFailure(err error) {
	b.Member.ReportBackups(func() *conclavepb.BackupReport {
		// It knows nothing about a shared store, so it reports only on itself.
		return backupReport(backup.Stats{Failure: err.Error()}, backup.Options{Every: b.Every, Own: true})
	})
	refuse := func(context.Context) (*conclavepb.TakeBackupResponse, error) { //nolint:unparam // the type of b.take
		return nil, fmt.Errorf("backup failed: %w", err)
	}
	b.take.Store(&refuse)
}

func backupReport(s backup.Stats, o backup.Options) *conclavepb.BackupReport {
	if s.Failure == "" {
		s.Waiting = "" // report the local snapshot file only if its upload has failed
	}

	r := &conclavepb.BackupReport{
		EverySeconds: o.Every.Seconds(), Own: o.Own, Newest: s.Newest(), AgeSeconds: -1, Failure: s.Failure,
		RetentionFailure: s.RetentionFailure, RetentionWarning: s.RetentionWarning, Conflict: s.Conflict, Others: s.Others,
		EncryptedTo: cmp.Or(strings.Join(o.PublicKeys(), ","), "none"), Stored: &conclavepb.StoredBackup{},
	}

	if at := s.NewestAt(); !at.IsZero() {
		r.AgeSeconds = time.Since(at).Seconds()
	}
	if name, at := s.Last.Name, s.Last.At; !at.IsZero() {
		r.Stored = &conclavepb.StoredBackup{
			Name: name.String(), Revision: name.Revision, AgeSeconds: time.Since(at).Seconds(), Incomplete: name.Incomplete, SizeBytes: s.Last.Size,
		}
	}
	if !s.Confirmed.IsZero() {
		r.Stored.ConfirmedSeconds = new(time.Since(s.Confirmed).Seconds())
	}
	return r
}

// restorableMetrics exports the assessment of a member's own report. A member that does not take the backups
// does not examine the store, so it exports zeros.
func restorableMetrics(report func() *conclavepb.RaftReport) prometheus.CollectorFunc {
	return func(out chan<- prometheus.Metric) {
		var a restorable.Assessment
		if r := report(); restorable.TakesBackups(r) {
			a = restorable.Assess([]*conclavepb.RaftReport{r})
		}
		gauge := func(name, help string, value float64, labels prometheus.Labels) {
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, labels), prometheus.GaugeValue, value)
		}

		var revision, at, confirmed float64
		if p := a.Point; p != nil {
			revision = float64(p.Revision)
			at = float64(time.Now().Add(-p.Age).Unix())
			if p.Confirmed >= 0 {
				confirmed = float64(time.Now().Add(-p.Confirmed).Unix())
			}
		}

		const standby = " It is 0 on members that do not take the backups."
		gauge("conclave_backup_restorable_revision", "Newest revision that can be restored from the backups, or 0 if there is none."+standby, revision, nil)
		gauge("conclave_backup_restorable_timestamp_seconds", "Unix time up to which the backups have all changes, or 0 if there is no backup."+standby, at, nil)
		gauge("conclave_backup_confirmed_timestamp_seconds", "Unix time at which the restorable revision was last confirmed in the store, or 0 if it was not."+standby, confirmed, nil)
		for _, kind := range restorable.Kinds {
			gauge("conclave_backup_problems", "Number of problems with the backups that conclave doctor reports, by kind."+standby, float64(len(a.Messages(kind))), prometheus.Labels{"kind": string(kind)})
		}
	}
}

func (b *Service) registerBackups(k *backup.Keeper, every time.Duration) {
	stamp := func(at time.Time) float64 {
		if at.IsZero() {
			return 0
		}
		return float64(time.Now().Add(-time.Since(at)).UnixMilli()) / 1000 // the clock may have been set since
	}
	b.Registry.MustRegister(
		prom.GaugeFunc("conclave_backup_interval_seconds", "Configured interval between backups (--backup-every).", every.Seconds),
		prom.GaugeFunc("conclave_backup_last_success_timestamp_seconds", "Unix time of the newest successful backup known to this member, or 0 if there is none.", func() float64 { return stamp(k.Stats().Last.At) }),
		prom.GaugeFunc("conclave_backup_last_size_bytes", "Size of the newest successful backup.", func() float64 { return float64(k.Stats().Last.Size) }),
		prom.GaugeFunc("conclave_backup_last_duration_seconds", "Duration of this member's last successful backup.", func() float64 { return k.Stats().Took.Seconds() }),
		prom.GaugeFunc("conclave_backup_last_restore_timestamp_seconds", "Unix time of this member's last test restore of a backup, or 0 if there was none.", func() float64 { return stamp(k.Stats().Tried) }),
		prom.CounterFunc("conclave_backup_failures_total", "Number of failed backups on this member. Each is retried.", func() uint64 { return k.Stats().Failures }),
	)
}

// continuousReport returns nil without --backup-continuous. base is the newest snapshot in the store.
func (b *Service) continuousReport(base backup.Name) *conclavepb.ContinuousReport {
	shipping := b.shipper.Load()
	if shipping == nil {
		return nil
	}
	s := shipping.Stats()
	r := &conclavepb.ContinuousReport{
		MaxLossSeconds: b.MaxLoss.Seconds(), Shipping: s.Shipping, LagSeconds: s.Lag.Seconds(),
		Revision: s.Revision, Failure: s.Failure, UpkeepFailure: s.Upkeep, Damage: s.Damage,
	}
	minIndex, _ := shipping.MinIndex()
	if s.Shipping {
		r.ConfirmedSeconds = time.Since(s.Confirmed).Seconds()
		r.NeedsSnapshot = base.Index < max(minIndex, 1)
	}
	return r
}

func (b *Service) registerShipper(s *shipper.Shipper) {
	b.Registry.MustRegister(
		prom.GaugeFunc("conclave_backup_lag_seconds", "Age of the oldest change that continuous backup cannot restore yet. It is 0 on members that do not ship changes.",
			func() float64 { return s.Stats().Lag.Seconds() }),
		prom.GaugeFunc("conclave_backup_max_loss_seconds", "Configured limit of the lag of continuous backup (--backup-max-loss).",
			b.MaxLoss.Seconds),
		prom.CounterFunc("conclave_backup_segments_total", "Number of segments that this member has shipped.", func() uint64 { return s.Stats().Segments }),
		prom.CounterFunc("conclave_backup_segment_failures_total", "Number of failed attempts to ship a segment, and of damaged segments found.", func() uint64 { return s.Stats().Failures }),
		prom.CounterFunc("conclave_backup_gaps_total", "Number of gaps in continuous backup that this member found. Each triggers a snapshot.", func() uint64 { return s.Stats().Gaps }),
	)
}
