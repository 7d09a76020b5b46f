package raftstore

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/prom"
)

// progressInterval is how often a transfer in progress is logged.
const progressInterval = 5 * time.Second

// progress logs the progress of a transfer. It is not safe for concurrent use.
type progress struct {
	log         zerolog.Logger
	operation   string
	peer        uint64
	total, done int64
	start, next time.Time
}

func newProgress(log zerolog.Logger, operation string, peer uint64, total int64) *progress {
	now := time.Now()
	p := &progress{log: log, operation: operation, peer: peer, total: total, start: now, next: now.Add(progressInterval)}
	p.logStage("begin")
	return p
}

func (p *progress) add(n int) {
	p.done += int64(n)
	now := time.Now()
	switch {
	case p.done == p.total:
		p.logStage("transfer complete")
	case !now.Before(p.next):
		p.next = now.Add(progressInterval)
		p.logStage("in progress")
	}
}

func (p *progress) logStage(stage string) {
	percent := 100.0
	if p.total > 0 {
		percent = float64(p.done) / float64(p.total) * 100
	}
	event := p.log.Info().Func(logging.Member("peer", p.peer)).Int64("bytes", p.done).Int64("total-bytes", p.total).Float64("percent", percent)
	if took := time.Since(p.start); p.done > 0 && took > 0 {
		event = event.Int64("bytes-per-second", int64(float64(p.done)/took.Seconds()))
	}
	event.Msg(p.operation + ": " + stage)
}

// snapshotTraffic has a mesh's metrics of installs, under etcd's names, and the pace that all
// installs share.
type snapshotTraffic struct {
	pace         installPacer
	out, in      snapshotCounters
	saveSeconds  prometheus.Histogram
	fsyncSeconds prometheus.Histogram
}

// snapshotCounters counts the installs in one direction, how long they took, and how they ended.
type snapshotCounters struct {
	inFlight     *prometheus.GaugeVec // transfers in progress
	seconds      *prometheus.HistogramVec
	done, failed *prometheus.CounterVec
}

func newSnapshotCounters(reg prometheus.Registerer, verb, peerLabel string) snapshotCounters {
	opts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: "snapshot_" + verb + "_" + name, Help: help}
	}
	return snapshotCounters{
		inFlight: prom.Register(reg, prometheus.NewGaugeVec(prometheus.GaugeOpts(opts("inflights_total", "Number of snapshot transfers in progress.")), []string{peerLabel})),
		seconds: prom.Register(reg, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "network", Name: "snapshot_" + verb + "_total_duration_seconds",
			Help: "Duration of successful snapshot transfers in seconds. For the sender, it includes the installation.",
			// 0.1 s to 51 s, as etcd has them.
			Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		}, []string{peerLabel})),
		done:   prom.Register(reg, prometheus.NewCounterVec(opts("success", "Total number of successful snapshot transfers."), []string{peerLabel})),
		failed: prom.Register(reg, prometheus.NewCounterVec(opts("failures", "Total number of failed snapshot transfers."), []string{peerLabel})),
	}
}

// begin counts an install. The caller calls end with its outcome.
func (w snapshotCounters) begin(peer string) (end func(succeeded bool)) {
	start := time.Now()
	w.inFlight.WithLabelValues(peer).Inc()
	return func(succeeded bool) {
		w.inFlight.WithLabelValues(peer).Dec()
		if !succeeded {
			w.failed.WithLabelValues(peer).Inc()
			return
		}
		w.done.WithLabelValues(peer).Inc()
		w.seconds.WithLabelValues(peer).Observe(time.Since(start).Seconds())
	}
}

func newSnapshotTraffic(reg prometheus.Registerer) *snapshotTraffic {
	return &snapshotTraffic{
		out: newSnapshotCounters(reg, "send", "To"),
		in:  newSnapshotCounters(reg, "receive", "From"),
		saveSeconds: prom.Register(reg, prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_snap_db_save_total_duration_seconds", Help: "The total latency distributions of v3 snapshot save",
			Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		})),
		fsyncSeconds: prom.Register(reg, prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_snap_db_fsync_duration_seconds", Help: "The latency distributions of fsyncing .snap.db file",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		})),
	}
}

// observeSave counts a received state. Writing it began at start, and its last sync at synced.
func (s *snapshotTraffic) observeSave(start, synced time.Time) {
	s.saveSeconds.Observe(time.Since(start).Seconds())
	s.fsyncSeconds.Observe(time.Since(synced).Seconds())
}
