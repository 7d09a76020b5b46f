package member

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

var applyDesc = prometheus.NewDesc("etcd_server_apply_duration_seconds",
	"The latency distributions of v2 apply called by backend.", []string{"version", "op", "success"}, nil)

// collectApplied sends etcd's metric of how long it takes to apply requests, for all kinds that etcd
// has and that were applied at least once.
func (m *Member) collectApplied(out chan<- prometheus.Metric) {
	for kind := range fsm.KindReserved {
		name := kind.EtcdName()
		if name == "" {
			continue
		}
		for _, refused := range []bool{false, true} {
			if count, sum, buckets := m.machine.Stats().Of(kind, refused).Read(); count > 0 {
				out <- prometheus.MustNewConstHistogram(applyDesc, count, sum, buckets, "v3", name, strconv.FormatBool(!refused))
			}
		}
	}
}

// countCommit counts a commit to the state file, as a whole and in its parts.
func (own *memberMetrics) countCommit(took time.Duration, parts fsm.CommitTimes) {
	own.commits.Observe(took.Seconds())
	for i, seconds := range []float64{parts.Rebalance, parts.Spill, parts.Write} {
		own.commitParts[i].Observe(seconds)
	}
}
