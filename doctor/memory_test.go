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
			warning: "the data of m2 takes 610 MB of its 1.0 GB memory limit, which leaves little for requests",
		},
	} {
		o := newTestCluster()
		report := o.member("2").GetRaft()
		report.Name = "m2"
		report.Memory = &conclavepb.RaftMemory{Keys: c.keys, DataBytes: c.data, LimitBytes: c.limit}

		found := memoryUsage([]Member{{Raft: report}})
		problems := found.Problems
		o.addFinding("memory", "", found.Conditions...)
		status := Summarize(o.Observation)
		warning := ""
		for _, d := range status.GetDetails() {
			if d.GetName() == "memory" {
				warning = d.GetCondition().GetMessage()
			}
		}

		if len(problems) != c.problems || status.GetHealth() != c.health || warning != c.warning {
			t.Errorf("%s: doctor finds %q; status is %s with the warning %q", name, problems, status.GetHealth(), warning)
		}
	}
}
