package doctor

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestQuotas_allowForEarlyCompaction(t *testing.T) {
	warning := health.CompactedEarly.New(health.Args{"earliest": "revision 7"}).Notice()
	for _, c := range []struct {
		percent        int64
		compactedEarly bool
		wantProblems   int
	}{{85, false, 1}, {85, true, 0}, {96, true, 1}} {
		m := member("1", "m1")
		m.Figures = &conclavepb.MemberFigures{Size: 100 << 20, InUse: c.percent << 20, Quota: 100 << 20}
		if c.compactedEarly {
			m.Raft.Notices = append(m.Raft.Notices, warning)
		}

		if problems := quotas([]Member{m}).Problems; len(problems) != c.wantProblems {
			t.Errorf("%+v: got %q", c, problems)
		}
	}
}
