package diagnosis

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestTranslateStatus_alarms(t *testing.T) {
	r := translateStatus("m1", &pb.StatusResponse{Errors: []string{"etcdserver: no leader", "memberID:255  alarm:NOSPACE ", "alarm:CORRUPT"}}).Raft
	if !slices.Equal(r.GetAlarms(), []string{"NOSPACE of member ff", "CORRUPT of member 0"}) || !r.GetCorrupt() || r.GetLeader() != "" {
		t.Errorf("report %v", r)
	}
}

// statusOf returns the status of a cluster with a leader, and with a member on each host.
func statusOf(hosts ...string) *conclavepb.ClusterStatus {
	s := &conclavepb.ClusterStatus{LeaderId: "1"}
	for _, h := range hosts {
		s.Members = append(s.Members, &conclavepb.MemberStatus{ClientUrls: []string{"https://" + h + ":2379"}, PeerUrls: []string{"https://" + h + ":2380"}})
	}
	return s
}

func TestCovers(t *testing.T) {
	for endpoint, want := range map[string]bool{"https://b:2379": true, "b:2379": true, "c:2379": false, "b:12379": false} {
		if got := covers(statusOf("a", "b"), []string{"a:2379", endpoint}); got != want {
			t.Errorf("%s: got %t", endpoint, got)
		}
	}
}

func TestAreClones(t *testing.T) {
	leaderless := statusOf("x", "y")
	leaderless.LeaderId = ""
	for name, tt := range map[string]struct {
		other *conclavepb.ClusterStatus
		want  bool
	}{
		"a clone":                  {statusOf("x", "y"), true},
		"one member has moved":     {statusOf("a", "y"), false},
		"a member missed the move": {leaderless, false},
		"the members are unknown":  {statusOf(), false},
		"no status yet":            {nil, false},
	} {
		if got := areClones(statusOf("a", "b"), tt.other); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
