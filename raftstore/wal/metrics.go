package wal

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// logMetrics are the log's metrics, with etcd's names where etcd has them.
type logMetrics struct {
	fsync   prometheus.Histogram
	writes  prometheus.Histogram // without syncs
	written prometheus.Gauge     // it only grows, but is a gauge in etcd
	groups  prometheus.Histogram
}

func newLogMetrics(reg prometheus.Registerer) logMetrics {
	m := logMetrics{
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "etcd_disk_wal_fsync_duration_seconds",
			Help:    "Time to write and sync a batch of entries to the raft log, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		writes: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "etcd_disk_wal_write_duration_seconds",
			Help:    "The latency distributions of write called by WAL.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		written: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "etcd_disk_wal_write_bytes_total",
			Help: "Bytes of entry data written to the raft log.",
		}),
		groups: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "conclave_disk_wal_group_entries",
			Help:    "Number of raft log entries per sync.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 10),
		}),
	}

	if reg != nil {
		reg.MustRegister(m.fsync, m.writes, m.written, m.groups)
	}
	return m
}

func (m logMetrics) observeGroup(entries, bytes int, took time.Duration) {
	m.fsync.Observe(took.Seconds())
	m.written.Add(float64(bytes))
	m.groups.Observe(float64(entries))
}

// These are the kinds of disk operations for a stuckWatch. One of each kind may run at a time.
const (
	watchGroup  = iota // a group of entries
	watchChange        // a removal
	watchStable        // a setting
	watchKinds
)

// stuckWatch records since when disk operations have been running.
type stuckWatch struct {
	base  time.Time
	since [watchKinds]atomic.Int64 // start time in nanoseconds since base, plus 1; 0: none is running
}

// begin records the start of an operation. It adds 1, because 0 means that none is running.
func (w *stuckWatch) begin(kind int) { w.since[kind].Store(int64(time.Since(w.base)) + 1) }

// end records the end of an operation, and returns how long it took.
func (w *stuckWatch) end(kind int) time.Duration {
	return time.Since(w.base) - time.Duration(w.since[kind].Swap(0)-1)
}

// stuck returns how long the oldest running operation has taken so far, 0 if none runs.
func (w *stuckWatch) stuck() time.Duration {
	var longest time.Duration
	for i := range w.since {
		if at := w.since[i].Load(); at > 0 {
			longest = max(longest, time.Since(w.base)-time.Duration(at-1))
		}
	}
	return longest
}
