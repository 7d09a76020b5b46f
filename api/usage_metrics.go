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

func (m *usageMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{callerRequests, callerBytes, callerSeconds, limitEnforced} {
		ch <- d
	}
}

func (m *usageMetrics) Collect(ch chan<- prometheus.Metric) {
	for caller, counts := range m.callers() {
		send := func(d *prometheus.Desc, value float64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, value, append([]string{caller}, labels...)...)
		}
		send(callerRequests, float64(counts.Reads), "read")
		send(callerRequests, float64(counts.Writes), "write")
		send(callerRequests, float64(counts.Refused), "refused")
		send(callerBytes, float64(counts.BytesIn), "received")
		send(callerBytes, float64(counts.BytesOut), "sent")
		send(callerSeconds, counts.Took.Seconds())
	}
	for limit, counts := range m.limits() {
		ch <- prometheus.MustNewConstMetric(limitEnforced, prometheus.CounterValue, float64(counts.delayed), limit, "delayed")
		ch <- prometheus.MustNewConstMetric(limitEnforced, prometheus.CounterValue, float64(counts.refused), limit, "refused")
	}
}

type limitCounts struct{ delayed, refused uint64 }

// limits returns how often limits were enforced by label. Long names may have the same one.
func (m *usageMetrics) limits() map[string]limitCounts {
	m.meter.syncLimits() // there may have been no request since a change
	sums := make(map[string]limitCounts)
	for _, s := range m.meter.limiter.States() {
		label := callerLabel(s.GetLimit().GetSubject().Text())
		sum := sums[label]
		sums[label] = limitCounts{sum.delayed + s.GetDelayed(), sum.refused + s.GetRefused()}
	}
	return sums
}

// callers returns the counts by label: one for each of the most active callers, and "others" for the remainder.
func (m *usageMetrics) callers() map[string]shares.Counts {
	m.mu.Lock()
	defer m.mu.Unlock()

	ranked, _ := m.meter.usage.Top()
	byLabel := make(map[string]shares.Counts)
	seen := make(map[shares.Caller]shares.Counts)
	var all, labeledIncrease shares.Counts // labeledIncrease: growth of the labeled callers since the last collection
	for i, c := range ranked {
		all = all.Plus(c.Counts)
		seen[c.Of] = c.Counts
		if i < labeledCallers && !c.Of.IsMember() {
			label := callerLabel(c.Of.String())
			byLabel[label] = byLabel[label].Plus(c.Counts) // long names may have the same label
			labeledIncrease = labeledIncrease.Plus(c.Since(m.seen[c.Of]))
		}
	}

	// Accumulate increases, so that the counter does not decrease when a caller moves to a series of its own.
	m.others = m.others.Plus(all.Since(m.all).Since(labeledIncrease))
	m.all = all
	m.seen = seen
	byLabel["others"] = m.others
	return byLabel
}

// callerLabel bounds a name that clients choose.
func callerLabel(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), maxCallerLabel)], "")
}
