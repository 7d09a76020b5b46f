package api

import (
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conclave-kv/conclave/member/shares"
)

const (
	// labeledCallers is how many callers have their own series: those with the most requests since the
	// member has started. All others share one.
	labeledCallers = 20
	// maxCallerLabel bounds a name in a label, in bytes.
	maxCallerLabel = 64
)

var (
	callerRequests = prometheus.NewDesc("conclave_caller_requests_total", "Total number of key-value requests, for the most active callers.", []string{"caller", "type"}, nil)
	callerBytes    = prometheus.NewDesc("conclave_caller_bytes_total", "Total bytes of keys and values, for the most active callers.", []string{"caller", "direction"}, nil)
	callerSeconds  = prometheus.NewDesc("conclave_caller_seconds_total", "Total duration of key-value requests in seconds, for the most active callers.", []string{"caller"}, nil)
	limitEnforced  = prometheus.NewDesc("conclave_limit_requests_total", "Total number of requests that a limit delayed or rejected. A report-only limit counts those that it would have affected.", []string{"limit", "outcome"}, nil)
)

type usageMetrics struct {
	meter *meter

	mu     sync.Mutex
	all    shares.Counts                   // total of all callers at the last collection
	seen   map[shares.Caller]shares.Counts // the same for each caller
	others shares.Counts                   // of callers while they had no series; never decreases
}

func (m *usageMetrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{callerRequests, callerBytes, callerSeconds, limitEnforced} {
		to <- d
	}
}

func (m *usageMetrics) Collect(to chan<- prometheus.Metric) {
	for caller, n := range m.callers() {
		send := func(d *prometheus.Desc, value float64, labels ...string) {
			to <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, value, append([]string{caller}, labels...)...)
		}
		send(callerRequests, float64(n.Reads), "read")
		send(callerRequests, float64(n.Writes), "write")
		send(callerRequests, float64(n.Refused), "refused")
		send(callerBytes, float64(n.BytesIn), "received")
		send(callerBytes, float64(n.BytesOut), "sent")
		send(callerSeconds, n.Took.Seconds())
	}
	for limit, n := range m.limits() {
		to <- prometheus.MustNewConstMetric(limitEnforced, prometheus.CounterValue, float64(n.delayed), limit, "delayed")
		to <- prometheus.MustNewConstMetric(limitEnforced, prometheus.CounterValue, float64(n.refused), limit, "refused")
	}
}

type enforced struct{ delayed, refused uint64 }

// limits returns how often limits were enforced by label. Long names may have the same one.
func (m *usageMetrics) limits() map[string]enforced {
	m.meter.enforce() // there may have been no request since a change
	sums := make(map[string]enforced)
	for _, s := range m.meter.limiter.States() {
		label := callerLabel(s.GetLimit().GetSubject().Text())
		sum := sums[label]
		sums[label] = enforced{sum.delayed + s.GetDelayed(), sum.refused + s.GetRefused()}
	}
	return sums
}

func (m *usageMetrics) callers() map[string]shares.Counts {
	m.mu.Lock()
	defer m.mu.Unlock()

	list, _ := m.meter.usage.Top()
	shown := make(map[string]shares.Counts)
	seen := make(map[shares.Caller]shares.Counts)
	var all, own shares.Counts // own: what came since the last collection, and has a series of its own
	for i, c := range list {
		all = all.Plus(c.Counts)
		seen[c.Of] = c.Counts
		if i < labeledCallers && !c.Of.IsMember() {
			label := callerLabel(c.Of.String())
			shown[label] = shown[label].Plus(c.Counts) // long names may have the same label
			own = own.Plus(c.Since(m.seen[c.Of]))
		}
	}

	m.others = m.others.Plus(all.Since(m.all).Since(own))
	m.all = all
	m.seen = seen
	shown["others"] = m.others
	return shown
}

// callerLabel bounds a name that clients choose.
func callerLabel(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), maxCallerLabel)], "")
}
