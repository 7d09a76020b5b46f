package diagnosis

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

var (
	notStarted = health.MemberNotStarted.New(health.Args{"id": "a b"})
	sharedKey  = health.HostKeyShared.New(health.Args{"members": "m1, m2"})
)

func wantInOrder(t *testing.T, output string, parts ...string) {
	t.Helper()
	remaining := output
	for _, part := range parts {
		var found bool
		if _, remaining, found = strings.Cut(remaining, part); !found || strings.Count(output, part) > 1 {
			t.Fatalf("%q is missing, repeated or out of order:\n%s", part, output)
		}
	}
}

func TestPrintStatus_conditions(t *testing.T) {
	s := &conclavepb.ClusterStatus{
		Reasons: []*conclavepb.StatusReason{notStarted.Reason(""), {Message: "without a condition"}},
		Members: []*conclavepb.MemberStatus{{Name: "m1"}},
		Details: []*conclavepb.StatusDetail{{Label: "Warning", Condition: sharedKey.Proto()}},
	}

	var out strings.Builder
	testkit.Must(t, printStatus(&out, nil, s, nil))
	wantInOrder(t, out.String(), "\n      conclave member remove 'a b'\n", "  - without a condition\n", "the same host key", "MEMBER")
}

func TestDoctorReport_warningBesideAFailure(t *testing.T) {
	r := doctor.Result{Check: "notices", Note: sharedKey.Error(), Conditions: []health.Condition{sharedKey}}
	r.Add(notStarted)
	report := doctorReport(nil, []doctor.Result{r})

	var pipe strings.Builder
	wantInOrder(t, screenOf(t, r), "failed   notices", "\n      conclave member remove 'a b'\n", "  - warning: ", "the same host key", ": 1 failed\n")

	testkit.Must(t, report.Text(&pipe))
	wantInOrder(t, pipe.String(), notStarted.Error()+"\n", "warning: "+sharedKey.Error()+"\n")
}

func TestAddWaiting_keepsTheHealth(t *testing.T) {
	s := doctor.Leaderless("no leader")
	addWaiting(s, "waiting for m2")

	first := s.GetReasons()[0]
	testhealth.Provoked(t, "waiting", health.FromProto(first.GetCondition()))
	if first.GetCode() != "waiting" || first.GetHealth() != doctor.Unavailable {
		t.Errorf("got %v", first)
	}
}
