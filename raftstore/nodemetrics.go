package raftstore

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/prom"
)

// nodeMetrics count slow and failed operations of a Node, under etcd's names, and show its free disk space.
type nodeMetrics struct {
	slowApplies prometheus.Counter
	slowReads   prometheus.Counter
	failedReads prometheus.Counter
	diskFree    prometheus.Gauge
	slowApply   time.Duration            // Config.SlowApply
	onApplied   func(took time.Duration) // Config.Applied
	log         zerolog.Logger
}

func newNodeMetrics(cfg *Config) *nodeMetrics {
	reg := cfg.Registry
	count := func(name, help string) prometheus.Counter {
		return prom.Register(reg, prometheus.NewCounter(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "server", Name: name, Help: help}))
	}
	return &nodeMetrics{
		onApplied: cfg.Applied,
		slowApply: cmp.Or(cfg.SlowApply, DefaultSlowApply), log: cfg.Log.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Second}),
		slowApplies: count("slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk)."),
		slowReads:   count("slow_read_indexes_total", "The total number of pending read indexes not in sync with leader's or timed out read index requests."),
		failedReads: count("read_indexes_failed_total", "The total number of failed read indexes seen."),
		diskFree: prom.Register(reg, prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "conclave_disk_free_bytes",
			Help: "Free space on the disk of the raft log or of the database, whichever has less.",
		})),
	}
}

// observeApply records how long it took since start to apply a group of entries up to index. It
// counts and logs a slow one.
func (m *nodeMetrics) observeApply(start time.Time, entries int, index uint64) {
	if m == nil {
		return
	}
	took := time.Since(start)
	if m.onApplied != nil {
		m.onApplied(took)
	}
	if took > m.slowApply {
		m.slowApplies.Inc()
		m.log.Warn().Dur("took", took).Dur("expected-duration", m.slowApply).Int("entries", entries).Uint64("index", index).
			Msg("apply request took too long")
	}
}
