package healthmetrics

import (
	"slices"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// labels identify a series of conditions. Both are declared in package health, so that no member can add others.
type labels struct{ code, severity string }

var severities = []health.Severity{health.Note, health.Warning, health.Failure, health.Unknown, health.Degraded, health.Unavailable}

func labelsOf(c health.Condition) labels {
	l := labels{code: "other", severity: string(health.Unknown)} // as from a later version
	if c.Kind().Code != "" {
		l.code = string(c.Code)
	}
	if slices.Contains(severities, c.Severity) {
		l.severity = string(c.Severity)
	}
	return l
}

// countConditions counts the conditions that a status shows.
func countConditions(status *conclavepb.ClusterStatus) map[labels]int {
	counts := map[labels]int{}
	for _, reason := range status.GetReasons() {
		c := health.FromProto(reason.GetCondition())
		c.Severity = health.Severity(reason.GetHealth())
		counts[labelsOf(c)]++
	}

	for _, detail := range status.GetDetails() {
		if detail.GetCondition() == nil {
			continue
		}
		if c := health.FromProto(detail.GetCondition()); !c.Severity.LowersHealth() { // those are among the reasons
			counts[labelsOf(c)]++
		}
	}
	return counts
}
