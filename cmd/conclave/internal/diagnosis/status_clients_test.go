package diagnosis

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestStatus_clientTroubleFollowsTheHeadline(t *testing.T) {
	status := &conclavepb.ClusterStatus{
		Headline: "Degraded",
		Reasons:  []*conclavepb.StatusReason{{Message: "m3 is down"}},
		ClientTrouble: []*conclavepb.ClientTrouble{{
			Count:     10,
			Condition: &conclavepb.Condition{Message: "m1 refused streams"},
			Clients: []*conclavepb.ClientTrouble_Client{
				{User: "eve\nHealthy", Address: "192.0.2.1", Count: 6},
				{Address: "192.0.2.2", Count: 3},
			},
		}},
	}

	var out strings.Builder
	testkit.Must(t, printStatus(&out, nil, status, nil))

	const want = `Degraded
Warning: m1 refused streams. Affected: user "eve\nHealthy" at 192.0.2.1 (6), 192.0.2.2 (3), others (1)
  - m3 is down
`
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", out.String(), want)
	}
}
