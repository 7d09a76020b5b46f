package member

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/budget"
	"github.com/conclave-kv/conclave/internal/base/prom"
	"github.com/conclave-kv/conclave/internal/base/version"
)

// memberMetrics are the member's metrics, with etcd's names and help texts. Only those that
// count events have a field. The others are computed when they are collected, and cost nothing
// otherwise.
type memberMetrics struct {
	promotions       prometheus.Counter
	promotionsFailed *prometheus.CounterVec // by Reason, which has few values
	commits          prometheus.Histogram
	commitParts      [3]prometheus.Histogram // see countCommit
	snapshots        prometheus.Histogram
	ranges           [2]prometheus.Observer // succeeded, failed
	defrags          prometheus.Histogram
	defragging       prometheus.Gauge
	hash, hashRev    prometheus.Histogram
	leases           *leaseMetrics
}

func newMemberMetrics(m *Member) *memberMetrics {
	reg := m.cfg.Registry
	metrics := &memberMetrics{
		promotions: prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_server_learner_promote_successes",
			Help: "The total number of successful learner promotions while this member is leader."}),
		promotionsFailed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "etcd_server_learner_promote_failures",
			Help: "The total number of failed learner promotions (likely learner not ready) while this member is leader."}, []string{"Reason"}),
		defragging: prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_disk_defrag_inflight",
			Help: "Whether or not defrag is active on the member. 1 means active, 0 means not."}),
		commits:   m.histogram("etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.", .001, 14), // to 8 s
		snapshots: m.histogram("etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of backend snapshots.", .01, 17),        // to 11 min
		defrags:   m.histogram("etcd_disk_backend_defrag_duration_seconds", "The latency distribution of backend defragmentation.", .1, 13),     // to 410 s
		hash:      m.histogram("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.", .01, 15),               // to 164 s
		hashRev:   m.histogram("etcd_mvcc_hash_rev_duration_seconds", "The latency distribution of storage hash by revision operation.", .01, 15),
		leases:    newLeaseMetrics(m),
	}

	for i, part := range []string{"rebalance", "spill", "write"} {
		metrics.commitParts[i] = m.histogram("etcd_debugging_disk_backend_commit_"+part+"_duration_seconds",
			"The latency distributions of commit."+part+" called by bboltdb backend.", .001, 14)
	}

	ranges := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "etcd_server_range_duration_seconds",
		Help: "The latency distributions of txn.Range", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 20)}, []string{"success"})
	metrics.ranges = [2]prometheus.Observer{ranges.WithLabelValues("true"), ranges.WithLabelValues("false")}

	reg.MustRegister(ranges, metrics.defragging, metrics.promotions, metrics.promotionsFailed,
		newCollector(m.collectApplied, applyDesc), newCollector(m.collectClusterVersion, clusterVersionDesc),
		newCollector(m.collectAlarms, alarmsDesc), newCollector(m.collectFollowLag, followLagDesc),
		newCollector(m.collectWatches, watchStreamsDesc, watchersDesc, slowWatchersDesc, pendingDesc, eventsDesc),
		constGauge("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.", "server_id", fmt.Sprintf("%x", m.cfg.ID)),
		constGauge("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.", "server_version", version.EtcdServer),
		constGauge("etcd_server_go_version", "Which Go version server is running with. 1 for 'server_go_version' label with current version.", "server_go_version", runtime.Version()),
	)
	reg.MustRegister(slices.Concat(m.raftCollectors(), m.stateCollectors(), m.keyCollectors(), m.loginCollectors(), m.memoryCollectors())...)
	return metrics
}

// histogram registers a histogram whose bucket bounds double, starting at first.
func (m *Member) histogram(name, help string, first float64, buckets int) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(first, 2, buckets)})
	m.cfg.Registry.MustRegister(h)
	return h
}

func (m *Member) raftCollectors() []prometheus.Collector {
	return []prometheus.Collector{
		gauge("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.",
			m.zeroUntilStarted(func() float64 { return boolToFloat(m.Leader() != 0) })),
		gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.",
			m.zeroUntilStarted(func() float64 { return boolToFloat(m.Leader() == m.cfg.ID) })),
		gauge("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.",
			func() float64 { return boolToFloat(m.IsLearner()) }),
		counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen.",
			m.zeroUntilStarted(func() float64 { return float64(m.node.LeaderChanges()) })),
		counter("conclave_unplanned_elections_total", "Number of elections that this member has won after a leader was lost. Transfers of leadership, as in a planned restart, do not count.",
			m.zeroUntilStarted(func() float64 { return float64(m.node.UnplannedElections()) })),
		gauge("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.",
			m.zeroUntilStarted(func() float64 { return float64(m.node.CommitIndex()) })),
		gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.",
			func() float64 { return float64(m.View().Applied) }),
		gauge("etcd_server_proposals_pending", "The current number of pending proposals to commit.",
			func() float64 { return float64(m.proposer.Pending()) }),
		counter("etcd_server_proposals_failed_total", "The total number of failed proposals seen.",
			func() float64 { return float64(m.proposer.Failed()) }),
	}
}

func (m *Member) loginCollectors() []prometheus.Collector {
	pick := func(selectCount func(failed, delayed, refused int64) int64) func() float64 {
		return func() float64 { return float64(selectCount(m.throttle.Counts())) }
	}
	return []prometheus.Collector{
		counter("conclave_auth_login_failures_total", "Total number of failed logins.", pick(func(n, _, _ int64) int64 { return n })),
		counter("conclave_auth_logins_delayed_total", "Total number of logins delayed after failed logins of the same user from the same address.",
			pick(func(_, n, _ int64) int64 { return n })),
		counter("conclave_auth_logins_refused_total", "Total number of logins rejected after failed logins of the same user from the same address, or because too many were queued.",
			pick(func(_, _, n int64) int64 { return n })),
	}
}

// keyCollectors returns the metrics of operations on keys. Every member counts all writes.
func (m *Member) keyCollectors() []prometheus.Collector {
	counts := m.machine.Counts()
	total := func(n *atomic.Int64) func() float64 { return func() float64 { return float64(n.Load()) } }
	return []prometheus.Collector{
		counter("etcd_mvcc_put_total", "Total number of puts seen by this member.", total(&counts.Puts)),
		counter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.", total(&counts.Deletes)),
		counter("etcd_mvcc_range_total", "Total number of ranges seen by this member.", total(&counts.Ranges)),
		counter("etcd_mvcc_txn_total", "Total number of txns seen by this member.", total(&counts.Txns)),
		gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member.", total(&counts.PutBytes)),
		gauge("etcd_mvcc_db_open_read_transactions", "The number of currently open read transactions.",
			func() float64 { return float64(m.machine.OpenReads()) }),
	}
}

func (m *Member) stateCollectors() []prometheus.Collector {
	size := func(pick func(total, inUse int64) int64) func() float64 {
		return prom.OrLast(func() float64 { // a commit on a hanging disk blocks new transactions
			total, inUse, err := m.machine.Size()
			if err != nil {
				return 0
			}
			return float64(pick(total, inUse))
		})
	}

	return []prometheus.Collector{
		gauge("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.", func() float64 { return float64(m.quota()) }),
		gauge("etcd_debugging_mvcc_current_revision", "The current revision of store.", func() float64 { return float64(m.View().KV.Rev()) }),
		gauge("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.", func() float64 { return float64(m.View().KV.CompactRev()) }),
		gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", func() float64 { return float64(m.View().KV.Len()) }),
		gauge("etcd_debugging_auth_revision", "The current revision of auth store.", func() float64 { return float64(m.AuthView().Revision()) }),
		gauge("etcd_mvcc_db_total_size_in_bytes", "Total size of the underlying database physically allocated in bytes.",
			size(func(total, _ int64) int64 { return total })),
		gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.",
			size(func(_, inUse int64) int64 { return inUse })),
	}
}

// memoryCollectors returns the metrics of the memory budget.
func (m *Member) memoryCollectors() []prometheus.Collector {
	memory := m.cfg.Memory
	held := func(kind budget.Kind) func() float64 {
		return func() float64 { return float64(memory.Usage().Held[kind]) }
	}

	all := []prometheus.Collector{
		gauge("conclave_memory_limit_bytes", "Memory that the member may use, in bytes; 0 if it is unknown.",
			func() float64 { return float64(memory.Limit()) }),
		gauge("conclave_memory_own_bytes", "Memory of the member's own data and queues after the last garbage collection, in bytes.",
			func() float64 { return float64(memory.Usage().Own) }),
		gauge("conclave_answers_bytes", "Memory held by large responses that clients have not received yet, in bytes.",
			held(budget.Responses)),
	}

	for kind := range budget.Kinds {
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "conclave_memory_held_bytes", Help: "Memory that is reserved for clients, by kind of use, in bytes.",
			ConstLabels: prometheus.Labels{"kind": kind.String()},
		}, held(kind)))
	}
	return all
}

// quota returns the quota in bytes. It is negative if there is none.
func (m *Member) quota() int64 { return cmp.Or(m.cfg.Quota, DefaultQuota) }

// zeroUntilStarted returns a function that returns 0 until the member has started, and then calls f.
func (m *Member) zeroUntilStarted(f func() float64) func() float64 {
	return func() float64 {
		if !m.started.Load() {
			return 0
		}
		return f()
	}
}

// promotionReason returns etcd's text for the reason why a learner was not promoted.
func promotionReason(err error) string {
	switch {
	case errors.Is(err, ErrMemberNotFound):
		return "membership: ID not found"
	case errors.Is(err, ErrNotLearner):
		return "membership: can only promote a learner member"
	default:
		return "etcdserver: " + err.Error()
	}
}

var clusterVersionDesc = prometheus.NewDesc("etcd_cluster_version",
	"Which version is running. 1 for 'cluster_version' label with current cluster version", []string{"cluster_version"}, nil)

// collectClusterVersion sends etcd's metric of the cluster version, once that is decided.
func (m *Member) collectClusterVersion(out chan<- prometheus.Metric) {
	if v := m.View().ClusterVersion; v != "" {
		out <- prometheus.MustNewConstMetric(clusterVersionDesc, prometheus.GaugeValue, 1, trimPatchVersion(v))
	}
}

// trimPatchVersion returns a version without the part from its second dot on.
func trimPatchVersion(v string) string {
	parts := strings.Split(v, ".")
	return strings.Join(parts[:min(len(parts), 2)], ".")
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func gauge(name, help string, f func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f)
}

func counter(name, help string, f func() float64) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, f)
}

// A collector describes its metrics even while it has none to send.
type collector struct {
	prometheus.CollectorFunc
	descs []*prometheus.Desc
}

func newCollector(f prometheus.CollectorFunc, descs ...*prometheus.Desc) prometheus.Collector {
	return &collector{f, descs}
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d
	}
}

func constGauge(name, help, label, value string) prometheus.Collector {
	g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{label})
	g.WithLabelValues(value).Set(1)
	return g
}
