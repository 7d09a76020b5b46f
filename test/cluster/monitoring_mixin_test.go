//go:build interop

package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// etcdJob is the job under which kube-prometheus-stack scrapes the etcd of kubeadm.
const etcdJob = "kube-etcd"

// mixin has the queries of etcd's monitoring mixin, from which kube-prometheus-stack generates its
// alerts and dashboard. Those of etcd 3.5 and 3.6 use the same metrics and labels as those of 3.7.
type mixin struct {
	alerts map[string][]string // conditions by name; some alerts have two thresholds
	panels []string
}

var (
	mixinAlert    = regexp.MustCompile(`(?s)alert: '(\w+)',\s*expr: \|\|\|(.*?)\|\|\|`)
	mixinPanel    = regexp.MustCompile(`'([^'\n]*\{%[^'\n]*)' %`)
	mixinSelector = regexp.MustCompile(`\w+\{[^}]*\}`)
	mixinRange    = regexp.MustCompile(`\[(\d+[mhd]|\$__rate_interval|%\(\w+\)ss)\]`)
)

// mixinModule is the Go module that contains the mixin (4 MB). Its version is independent of the etcd in
// bin/interop, because nothing is built from it.
const mixinModule = "go.etcd.io/etcd/v3@v3.7.3"

// readMixin downloads the mixin. It fills in the default configuration, and shortens the time ranges to what
// a test can wait for.
func readMixin(t *testing.T) mixin {
	t.Helper()
	out := testproc.Retry(t, t.TempDir(), `"Dir"`, "go", "mod", "download", "-json", mixinModule)
	var module struct{ Dir string }
	if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &module); err != nil {
		t.Fatalf("%v in %s", err, out)
	}

	const selector = `job=~".*etcd.*"`
	read := func(name string) string { return readFile(t, filepath.Join(module.Dir, "contrib", "mixin", name)) }
	if !strings.Contains(read("config.libsonnet"), "etcd_selector: '"+selector+"'") {
		t.Fatalf("the mixin no longer selects %s, as docs/monitoring.md says", selector)
	}
	config := strings.NewReplacer("%(etcd_selector)s", selector, "{%s", "{"+selector, "%(etcd_instance_labels)s", "instance",
		"%(clusterLabel)s", "job", "%s=", "job=", "$cluster", etcdJob, "[15m:1m]", "[5s:1s]")
	fill := func(query string) string { return config.Replace(mixinRange.ReplaceAllString(query, "[5s]")) }

	m := mixin{alerts: map[string][]string{}}
	for _, match := range mixinAlert.FindAllStringSubmatch(read("alerts/alerts.libsonnet"), -1) {
		m.alerts[match[1]] = append(m.alerts[match[1]], fill(match[2]))
	}
	for _, match := range mixinPanel.FindAllStringSubmatch(read("dashboards/targets.libsonnet")+read("dashboards/etcd-grafana7x.libsonnet"), -1) {
		query := fill(match[1])
		if !strings.HasPrefix(query, "label_values(") && !slices.Contains(m.panels, query) { // not PromQL
			m.panels = append(m.panels, query)
		}
	}
	if len(m.alerts) < 13 || len(m.panels) < 19 {
		t.Fatalf("found only %d alerts and %d dashboard queries in the mixin", len(m.alerts), len(m.panels))
	}
	return m
}

// selectors returns the distinct metrics that the queries read, with their label matchers.
func (m mixin) selectors() []string {
	all := mixinSelector.FindAllString(strings.Join(m.panels, " "), -1)
	for _, conditions := range m.alerts {
		all = append(all, mixinSelector.FindAllString(strings.Join(conditions, " "), -1)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// awaitResults waits until a query returns exactly n numbers.
func awaitResults(t *testing.T, address string, n int, query string) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, query, func() error {
		values, err := queryNumbers(t.Context(), address, query)
		if err == nil && len(values) != n {
			err = fmt.Errorf("got the values %v, want %d", values, n)
		}
		return err
	})
}

// checkHealthy checks that each of three members feeds every query, and that no alert's condition holds.
func (m mixin) checkHealthy(t *testing.T, g *group, address string) {
	t.Helper()
	load := g.StartLoad(200 * time.Millisecond)
	defer load.Stop()
	ctx, closeStreams := context.WithCancel(t.Context())
	defer closeStreams()

	var clients []*clientv3.Client
	for _, member := range g.Members {
		client := member.Client()
		clients = append(clients, client)
		client.Watch(ctx, "nothing")
		lease, err := client.Grant(ctx, 600)
		if err == nil {
			_, err = client.KeepAlive(ctx, lease.ID)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, selector := range m.selectors() {
		awaitResults(t, address, 3, "count by (instance) ("+selector+")")
	}

	zeroIsHealthy := regexp.MustCompile(`grpc_code|_failed_|_pending|leader_changes`)
	for _, query := range m.panels {
		results := 3
		condition := " > 0"
		if strings.HasPrefix(query, "sum(") && !strings.Contains(query, "by (instance") {
			results = 1
		}
		switch {
		case zeroIsHealthy.MatchString(query):
			condition = " >= 0"
		case strings.Contains(query, "bidi_stream"), strings.Contains(query, "has_leader"):
			condition = " == 3"
		}
		awaitResults(t, address, results, "("+query+")"+condition)
	}

	// The alerts name the peer, so each member must measure both of the others.
	awaitResults(t, address, 6, `etcd_network_peer_round_trip_time_seconds_count{To!=""} > 0`)
	for _, conditions := range m.alerts {
		for _, condition := range conditions {
			awaitResults(t, address, 0, condition)
		}
	}

	// A client that leaves must not count as a failed request.
	for _, client := range clients {
		client.Close()
	}
	awaitResults(t, address, 6, `sum by (instance, grpc_service) (grpc_server_handled_total{grpc_type="bidi_stream", grpc_code=~"OK|Canceled"}) > 0`)
}

// checkOutage kills two of three members, and checks the conditions of the alerts that must then fire.
func (m mixin) checkOutage(t *testing.T, g *group, address string) {
	t.Helper()
	followers := g.Others(g.AwaitLeader())
	g.Kill(followers[0])
	down := m.alerts["etcdMembersDown"][0]
	awaitResults(t, address, 1, "("+down+") == 1")
	// Without the member's target, as after its pod is deleted, the alert relies on the peers' send failures.
	awaitResults(t, address, 1, "("+strings.Replace(down, "(up{", "(no_target{", 1)+") == 1")
	awaitResults(t, address, 0, m.alerts["etcdInsufficientMembers"][0])
	awaitResults(t, address, 0, m.alerts["etcdNoLeader"][0])

	g.Kill(followers[1])
	awaitResults(t, address, 1, m.alerts["etcdInsufficientMembers"][0])
	awaitResults(t, address, 1, m.alerts["etcdNoLeader"][0])
}
