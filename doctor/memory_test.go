package doctor

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestMemory_statusAndDoctor(t *testing.T) {
	for name, c := range map[string]struct {
		keys, data, limit int64
		problems          int
		health, warning   string
	}{
		"data that fits": {data: 590e6, limit: 1e9, health: Healthy},
		"no limit":       {data: 900e6, health: Healthy},
		"too many keys":  {keys: 3e6, limit: 1e9, problems: 1, health: Degraded},
		"large data": {
			data: 610e6, limit: 1e9, problems: 1, health: Healthy,
			warning: `data takes 610 MB of 1.0 GB (m2); run "conclave doctor"`,
		},
	} {
		o := newObserved()
		report := o.member("2").GetRaft()
		report.Memory = &conclavepb.RaftMemory{Keys: c.keys, DataBytes: c.data, LimitBytes: c.limit}
		problems := memories([]Member{{Raft: report}}).Problems
		o.Overview.Findings = append(o.Overview.Findings, &conclavepb.OverviewFinding{Check: "memory", Problems: problems})
		status, warning := Summarize(o.Observation), ""
		for _, d := range status.GetDetails() {
			if d.GetName() == "memory" {
				warning = d.GetText()
			}
		}
		if len(problems) != c.problems || status.GetHealth() != c.health || warning != c.warning {
			t.Errorf("%s: doctor finds %q; status is %s with the warning %q", name, problems, status.GetHealth(), warning)
		}
	}
}
