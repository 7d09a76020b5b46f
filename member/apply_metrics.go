package member

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// applyNames are etcd's names of the kinds of requests. Kinds that only conclave has are not in
// the metric.
var applyNames = map[fsm.Kind]string{
	fsm.KindPut: "Put", fsm.KindDeleteRange: "DeleteRange", fsm.KindTxn: "Txn", fsm.KindCompact: "Compaction",
	fsm.KindLeaseGrant: "LeaseGrant", fsm.KindLeaseRevoke: "LeaseRevoke",
	fsm.KindAlarm: "Alarm", fsm.KindDowngrade: "DowngradeInfoSet",
	fsm.KindAttributes: "ClusterMemberAttrSet", fsm.KindClusterVersion: "ClusterVersionSet",
	fsm.KindAuthEnable: "AuthEnable", fsm.KindAuthDisable: "AuthDisable", fsm.KindTokenIssue: "Authenticate",
	fsm.KindUserAdd: "AuthUserAdd", fsm.KindUserDelete: "AuthUserDelete", fsm.KindUserChangePassword: "AuthUserChangePassword",
	fsm.KindUserGrantRole: "AuthUserGrantRole", fsm.KindUserRevokeRole: "AuthUserRevokeRole",
	fsm.KindRoleAdd: "AuthRoleAdd", fsm.KindRoleDelete: "AuthRoleDelete",
	fsm.KindRoleGrantPermission: "AuthRoleGrantPermission", fsm.KindRoleRevokePermission: "AuthRoleRevokePermission",
}

var applyDesc = prometheus.NewDesc("etcd_server_apply_duration_seconds",
	"The latency distributions of v2 apply called by backend.", []string{"version", "op", "success"}, nil)

// collectApplied sends etcd's metric of how long it takes to apply requests, for all kinds that were
// applied at least once.
func (m *Member) collectApplied(out chan<- prometheus.Metric) {
	for kind, name := range applyNames {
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
