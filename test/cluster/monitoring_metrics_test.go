//go:build interop

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// etcdMetricNames are the etcd metrics that dashboards and alerts rely on, and that apply to conclave.
var etcdMetricNames = strings.Fields(`
	etcd_cluster_version etcd_server_id etcd_server_version etcd_server_go_version
	etcd_server_has_leader etcd_server_is_leader etcd_server_is_learner etcd_server_leader_changes_seen_total
	etcd_server_proposals_committed_total etcd_server_proposals_applied_total etcd_server_proposals_pending
	etcd_server_proposals_failed_total etcd_server_heartbeat_send_failures_total etcd_server_slow_apply_total
	etcd_server_slow_read_indexes_total etcd_server_read_indexes_failed_total etcd_server_learner_promote_successes
	etcd_server_learner_promote_failures etcd_server_snapshot_apply_in_progress_total etcd_server_quota_backend_bytes
	etcd_server_client_requests_total etcd_server_health_success etcd_server_health_failures
	etcd_disk_wal_fsync_duration_seconds etcd_disk_wal_write_bytes_total etcd_disk_backend_commit_duration_seconds
	etcd_network_active_peers etcd_network_known_peers etcd_network_peer_sent_bytes_total
	etcd_network_peer_received_bytes_total etcd_network_peer_round_trip_time_seconds
	etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
	etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
	etcd_debugging_mvcc_watch_stream_total etcd_debugging_mvcc_watcher_total etcd_debugging_mvcc_slow_watcher_total
	etcd_debugging_mvcc_events_total etcd_debugging_mvcc_pending_events_total
	etcd_debugging_mvcc_current_revision etcd_debugging_mvcc_compact_revision etcd_debugging_mvcc_keys_total
	etcd_debugging_mvcc_db_compaction_keys_total etcd_debugging_mvcc_db_compaction_last
	etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds etcd_debugging_mvcc_db_compaction_total_duration_milliseconds
	etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds etcd_debugging_mvcc_total_put_size_in_bytes etcd_debugging_auth_revision
	etcd_mvcc_put_total etcd_mvcc_delete_total etcd_mvcc_range_total etcd_mvcc_txn_total
	etcd_mvcc_hash_duration_seconds etcd_mvcc_hash_rev_duration_seconds etcd_mvcc_db_open_read_transactions
	grpc_server_started_total grpc_server_handled_total grpc_server_msg_received_total grpc_server_msg_sent_total
	grpc_server_handling_seconds
	promhttp_metric_handler_requests_total promhttp_metric_handler_requests_in_flight
	etcd_server_request_duration_seconds etcd_server_apply_duration_seconds etcd_server_range_duration_seconds etcd_server_feature_enabled
	etcd_disk_wal_write_duration_seconds etcd_disk_backend_snapshot_duration_seconds etcd_snap_db_save_total_duration_seconds
	etcd_debugging_disk_backend_commit_write_duration_seconds os_fd_used os_fd_limit
	process_resident_memory_bytes go_goroutines
	etcd_debugging_store_reads_total etcd_debugging_store_writes_total`) // etcd exports these after a snapshot

// rareMetricNames are etcd metrics that appear only after certain events.
var rareMetricNames = strings.Fields(`
	etcd_network_peer_sent_failures_total etcd_network_peer_received_failures_total etcd_network_disconnected_peers_total
	etcd_network_snapshot_send_success etcd_network_snapshot_send_failures etcd_network_snapshot_send_total_duration_seconds
	etcd_network_snapshot_receive_success etcd_network_snapshot_receive_failures
	etcd_server_healthcheck etcd_server_healthchecks_total`)

// conclave has every metric that etcd shows after the same work, with its type, labels and buckets.
func TestMetrics_sameNamesAsEtcds(t *testing.T) {
	t.Parallel()
	scraped := map[string]map[string]series{}
	for _, program := range []string{conclave, toolPath(t, "etcd")} {
		g := newGroup(t, 3, false)
		for _, m := range g.Members {
			m.Proc = launch(t, m.Name, m.Home, append([]string{program, "--snapshot-count=10", "--metrics=extensive"}, m.Flags()...)...)
		}
		g.AwaitReady()
		scraped[program] = seriesAfterWorkload(t, g)
	}

	ours, theirs := scraped[conclave], scraped[toolPath(t, "etcd")]
	for name, got := range ours {
		if strings.HasPrefix(name, "conclave_") || strings.HasPrefix(name, "raft_") || strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_") {
			continue
		}
		want, known := theirs[name]
		switch {
		case !known && !slices.Contains(rareMetricNames, name):
			t.Errorf("etcd has no %s", name)
		case !known: // a rare metric that etcd has not exported in this run
		case got.kind != want.kind || !slices.Equal(got.labels(), want.labels()):
			t.Errorf("%s is a %s with %v, etcd's a %s with %v", name, got.kind, got.labels(), want.kind, want.labels())
		case !slices.Equal(got.bounds, want.bounds):
			t.Errorf("%s has buckets up to %v, etcd's up to %v", name, got.bounds, want.bounds)
		}
	}

	for _, name := range etcdMetricNames {
		for server, all := range map[string]map[string]series{"conclave": ours, "etcd": theirs} {
			if _, present := all[name]; !present {
				t.Errorf("%s has no %s", server, name)
			}
		}
	}
	for name := range theirs {
		if _, present := ours[name]; !present {
			t.Errorf("conclave has no %s", name)
		}
	}

	isBackground := func(labels, _ string) bool { return strings.Contains(labels, `op="Cluster`) } // background operations
	for _, name := range equalValueMetrics {
		got := ours[name].counts
		want := theirs[name].counts
		maps.DeleteFunc(got, isBackground)
		maps.DeleteFunc(want, isBackground)
		if !maps.Equal(got, want) {
			t.Errorf("%s after the same work: %v, etcd's %v", name, got, want)
		}
	}

	if got, want := failedCalls(ours), failedCalls(theirs); len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("failed calls after the same work: %v, etcd's %v", got, want)
	}
}

// failedCalls returns the counts of failed unary calls by method and code, on which etcd's alerts depend.
// It leaves out the methods that the test repeats until the cluster is ready.
func failedCalls(all map[string]series) map[string]string {
	counts := maps.Clone(all["grpc_server_handled_total"].counts)
	ignored := regexp.MustCompile(`"(OK|Range|Status|\w+_stream)"`)
	maps.DeleteFunc(counts, func(labels, count string) bool { return count == "0" || ignored.MatchString(labels) })
	return counts
}

// equalValueMetrics are the metrics that must have equal values in conclave and etcd after the same workload.
var equalValueMetrics = strings.Fields(`etcd_server_apply_duration_seconds etcd_mvcc_put_total etcd_mvcc_delete_total etcd_mvcc_txn_total
	etcd_disk_backend_defrag_duration_seconds etcd_disk_backend_snapshot_duration_seconds
	etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds`)

// series is one metric in a scrape.
type series struct {
	kind       string
	labelNames map[string]bool   // label names
	bounds     []string          // of the buckets of a histogram
	counts     map[string]string // values by labels; for a histogram, the sample count
}

func (s series) labels() []string { return slices.Sorted(maps.Keys(s.labelNames)) }

// seriesAfterWorkload runs a mixed workload and returns the leader's metrics, waiting for those that appear late.
func seriesAfterWorkload(t *testing.T, g *group) map[string]series {
	t.Helper()
	leader := g.AwaitLeader()
	client := leader.Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	runMixedWorkload(ctx, t, g, client, leader.ClientURL())
	status, err := client.Status(ctx, leader.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.MemberPromote(ctx, status.Header.MemberId); err == nil {
		t.Error("a voter was promoted")
	}

	var metrics map[string]series
	testkit.UntilNoError(t, serveTimeout, "all metrics of the leader", func() error {
		metrics = scrape(t, leader.ClientURL()+"/health", leader.ClientURL()+"/metrics")
		for _, name := range etcdMetricNames {
			if _, present := metrics[name]; !present {
				return fmt.Errorf("no %s", name)
			}
		}
		return nil
	})
	return metrics
}

// runMixedWorkload sends all kinds of requests to one member.
func runMixedWorkload(ctx context.Context, t *testing.T, g *group, client *clientv3.Client, url string) {
	t.Helper()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	watching, stop := context.WithCancel(ctx)
	defer stop()
	events := client.Watch(watching, "k", clientv3.WithCreatedNotify())
	<-events
	must(client.Put(ctx, "k", "v"))
	<-events

	must(client.Get(ctx, "k"))
	must(client.Txn(ctx).Then(clientv3.OpPut("a", "1"), clientv3.OpGet("a")).Commit())
	if _, err := client.Put(ctx, "none", "", clientv3.WithIgnoreValue()); err == nil {
		t.Error("a put with ignore_value succeeded on a missing key")
	}
	must(client.Delete(ctx, "a"))

	lease, err := client.Grant(ctx, 60)
	must(lease, err)
	must(client.Put(ctx, "l", "v", clientv3.WithLease(lease.ID)))
	must(client.KeepAliveOnce(ctx, lease.ID))
	must(client.Revoke(ctx, lease.ID))
	must(client.Compact(ctx, 3))

	must(client.RoleAdd(ctx, "r"))
	must(client.UserAdd(ctx, "u", "p"))
	must(client.UserGrantRole(ctx, "u", "r"))
	must(client.UserDelete(ctx, "u"))
	must(client.RoleDelete(ctx, "r"))

	snapshot, err := client.Snapshot(ctx)
	must(snapshot, err)
	must(io.Copy(io.Discard, snapshot))
	must(nil, snapshot.Close())
	must(client.Defragment(ctx, url))
}

var samplePattern = regexp.MustCompile(`^([a-zA-Z_:][a-zA-Z0-9_:]*)(?:\{(.*)\})? (.*)`)
var labelPattern = regexp.MustCompile(`([a-zA-Z_][a-zA-Z0-9_]*)="(?:[^"\\]|\\.)*"`)

// scrape fetches all URLs and parses the last response.
func scrape(t *testing.T, urls ...string) map[string]series {
	t.Helper()
	var text []byte
	for _, url := range urls {
		resp, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		text, err = io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
	}

	metrics := map[string]series{}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 4 && fields[1] == "TYPE" {
			metrics[fields[2]] = series{kind: fields[3], labelNames: map[string]bool{}, counts: map[string]string{}}
			continue
		}

		// The submatches are the metric's name, its labels and its value.
		parts := samplePattern.FindStringSubmatch(line)
		if parts == nil || line[0] == '#' {
			continue
		}

		name := parts[1]
		if _, known := metrics[name]; !known {
			for _, part := range []string{"_bucket", "_sum", "_count"} {
				name = strings.TrimSuffix(name, part)
			}
		}
		s, known := metrics[name]
		if !known {
			continue
		}

		if parts[1] == name || parts[1] == name+"_count" {
			s.counts[parts[2]] = parts[3]
		}
		for _, l := range labelPattern.FindAllStringSubmatch(parts[2], -1) {
			if l[1] != "le" {
				s.labelNames[l[1]] = true
			} else if !slices.Contains(s.bounds, l[0]) {
				s.bounds = append(s.bounds, l[0])
				metrics[name] = s
			}
		}
	}
	return metrics
}
