package healthmetrics

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	// interval is the shortest time between two evaluations.
	interval = 15 * time.Second
	// maxAge is how long a result is exported. It allows for an evaluation that waits for unreachable members.
	maxAge = 3 * interval
	// scrapedFor is how long evaluations continue after a scrape, so that the next one finds a recent result.
	// Prometheus itself forgets a series after that time.
	scrapedFor = 5 * time.Minute
)

var (
	healthDesc = prometheus.NewDesc("conclave_cluster_health",
		"1 for the cluster's health as conclave status would report it through this member, and 0 for the other states.", []string{"state"}, nil)
	conditionsDesc = prometheus.NewDesc("conclave_cluster_conditions",
		"Number of the cluster's current conditions, by their code and severity.", []string{"code", "severity"}, nil)
	toleratedDesc = prometheus.NewDesc("conclave_cluster_failures_tolerated",
		"Number of voters that can still fail without an outage. Absent if that is unknown, and during an outage.", nil, nil)
	unreachableDesc = prometheus.NewDesc("conclave_cluster_member_unreachable",
		"1 if a member does not respond to this one, 0 otherwise.", []string{"member_id"}, nil)
	voterDownDesc = prometheus.NewDesc("conclave_cluster_voter_down",
		"1 if a member is a voter that is unreachable or has not finished starting, 0 otherwise.", []string{"member_id"}, nil)
)

// An Exporter is the prometheus.Collector of the cluster's health.
type Exporter struct {
	evaluate func(context.Context) *conclavepb.ClusterStatus

	wake      chan struct{}
	scrapedAt atomic.Pointer[time.Time]
	last      atomic.Pointer[result]
}

type result struct {
	began  time.Time
	status *conclavepb.ClusterStatus
}

// New returns an Exporter of the status that evaluate returns.
func New(evaluate func(context.Context) *conclavepb.ClusterStatus) *Exporter {
	return &Exporter{evaluate: evaluate, wake: make(chan struct{}, 1)}
}

// Run evaluates while the member is scraped, until ctx is done.
func (e *Exporter) Run(ctx context.Context) {
	for {
		select {
		case <-e.wake:
		case <-ctx.Done():
			return
		}

		for time.Since(*e.scrapedAt.Load()) < scrapedFor {
			began := time.Now()
			e.last.Store(&result{began, e.evaluate(ctx)})
			if !wait.For(ctx, interval-time.Since(began)) {
				return
			}
		}
	}
}

// Describe implements prometheus.Collector.
func (*Exporter) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{healthDesc, conditionsDesc, toleratedDesc, unreachableDesc, voterDownDesc} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (e *Exporter) Collect(out chan<- prometheus.Metric) {
	e.scrapedAt.Store(new(time.Now()))
	wait.Signal(e.wake)

	emit := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	status := e.current()

	for _, state := range []string{"healthy", "degraded", "unavailable", "unknown"} {
		emit(healthDesc, oneIf(status.GetHealth() == state), state)
	}
	for kind, n := range countConditions(status) {
		emit(conditionsDesc, float64(n), kind.code, kind.severity)
	}
	if status.FailuresTolerated != nil {
		emit(toleratedDesc, float64(status.GetFailuresTolerated()))
	}
	for _, m := range status.GetMembers() {
		if _, err := strconv.ParseUint(m.GetId(), 16, 64); err == nil {
			emit(unreachableDesc, oneIf(m.GetState() == "unreachable"), m.GetId())
			emit(voterDownDesc, oneIf(isVoterDown(m)), m.GetId())
		}
	}
}

func isVoterDown(m *conclavepb.MemberStatus) bool {
	return m.GetRole() != "learner" && slices.Contains([]string{"unreachable", "not started", "starting"}, m.GetState())
}

// current returns the last status, unless that is old.
func (e *Exporter) current() *conclavepb.ClusterStatus {
	if last := e.last.Load(); last != nil && time.Since(last.began) < maxAge {
		return last.status
	}
	outdated := health.NoReport.Text("there is no recent evaluation").Reason("")
	return &conclavepb.ClusterStatus{Health: outdated.GetHealth(), Reasons: []*conclavepb.StatusReason{outdated}}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
