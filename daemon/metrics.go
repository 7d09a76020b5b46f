package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/descriptors"
	"github.com/conclave-kv/conclave/internal/base/prom"
)

// processMetrics returns etcd's metrics of the process and of its feature gates.
func processMetrics(c Config) []prometheus.Collector {
	gates := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "etcd_server_feature_enabled",
		Help: "Whether or not a feature is enabled. 1 is enabled, 0 is not."}, []string{"name", "stage"})
	for _, g := range []struct {
		name, stage string
		on          bool
	}{
		{"AllAlpha", "ALPHA", false}, {"AllBeta", "BETA", false},
		{"InitialCorruptCheck", "ALPHA", c.InitialCorruptCheck}, {"CompactHashCheck", "ALPHA", c.CompactHashCheck},
		// The rest describes how conclave always works: the remaining time of leases is
		// replicated, and clients are served during a defragmentation.
		{"LeaseCheckpoint", "ALPHA", true}, {"LeaseCheckpointPersist", "ALPHA", true}, {"FastLeaseKeepAlive", "BETA", true},
		{"TxnModeWriteWithSharedBuffer", "BETA", true}, {"StopGRPCServiceOnDefrag", "ALPHA", false},
		{"PriorityRequest", "ALPHA", false}, {"SetMemberLocalAddr", "ALPHA", false},
	} {
		value := 0.0
		if g.on {
			value = 1
		}
		gates.WithLabelValues(g.name, g.stage).Set(value)
	}

	return []prometheus.Collector{
		gates,
		prom.GaugeFunc("os_fd_used", "The number of used file descriptors.", usedFiles),
		prom.GaugeFunc("os_fd_limit", "The file descriptor limit.", fileLimit),
	}
}

func usedFiles() float64 { return float64(descriptors.Open()) }

func fileLimit() float64 { return float64(descriptors.ProcessLimit()) }

// placeholderMetrics returns metrics of parts that etcd has and conclave lacks. They are always 0,
// which is correct, and keeps dashboards, alerts and recording rules working.
func placeholderMetrics() []prometheus.Collector {
	const (
		v2    = "Always 0: conclave has no etcd v2 store."
		proxy = "Always 0: this process is not a gRPC proxy."
		snap  = "Always empty: conclave writes no separate snapshot files."
	)

	var all []prometheus.Collector
	counter := func(name, help string) {
		all = append(all, prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help}))
	}
	gauge := func(name, help string) {
		all = append(all, prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help}))
	}
	actions := func(name string, actions ...string) {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: v2}, []string{"action"})
		for _, action := range actions {
			c.WithLabelValues(action)
		}
		all = append(all, c)
	}

	counter("etcd_debugging_store_expires_total", v2)
	counter("etcd_debugging_store_watch_requests_total", v2)
	gauge("etcd_debugging_store_watchers", v2)
	actions("etcd_debugging_store_reads_total", "getRecursive")
	actions("etcd_debugging_store_writes_total", "create", "set")

	gauge("etcd_grpc_proxy_cache_hits_total", proxy)
	gauge("etcd_grpc_proxy_cache_keys_total", proxy)
	gauge("etcd_grpc_proxy_cache_misses_total", proxy)
	counter("etcd_grpc_proxy_events_coalescing_total", proxy)
	gauge("etcd_grpc_proxy_watchers_coalescing_total", proxy)

	for _, name := range []string{
		"etcd_debugging_snap_save_marshalling_duration_seconds", "etcd_debugging_snap_save_total_duration_seconds", "etcd_snap_fsync_duration_seconds",
	} {
		all = append(all, prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: snap, Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)}))
	}
	return all
}
