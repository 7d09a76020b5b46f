package printing

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestMembers_statusAsReported(t *testing.T) {
	members := []*pb.Member{{ID: 3, Name: "m3"}, {ID: 1, Name: "m1"}, {ID: 2, Name: "m2", IsLearner: true}, {ID: 4}}
	view := &conclavepb.RaftReport{MemberId: "1", Leader: "1", Peers: []*conclavepb.RaftPeer{{Id: "2", Inbound: true}, {Id: "3"}}}
	for view, want := range map[*conclavepb.RaftReport]string{
		view: "- 4 voter unstarted - - m1 1 leader connected - - m2 2 learner connected - - m3 3 voter unreachable - -",
		nil:  "- 4 voter unstarted - - m1 1 voter started - - m2 2 learner started - - m3 3 voter started - -",
	} {
		var out strings.Builder
		if err := Members(members, view).Print(term.NewScreen(&out, 80, false)); err != nil {
			t.Fatal(err)
		}
		if _, rows, _ := strings.Cut(out.String(), "\n"); strings.Join(strings.Fields(rows), " ") != want {
			t.Errorf("got\n%swant %s", &out, want)
		}
	}
}

func TestRegular_onlyAppends(t *testing.T) {
	got, err := json.Marshal(Regular(&conclavepb.ListJoinTokensResponse{Tokens: []*conclavepb.JoinToken{{Id: []byte{1, 255}, Member: 1<<64 - 1, NotAfter: 86400}}}))
	want := `{"tokens":[{"id":"Af8=","member":18446744073709551615,"not_after":86400,"token_id":"01ff","member_id":"ffffffffffffffff","expires_at":"1970-01-02T00:00:00Z"}]}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestRelative(t *testing.T) {
	now := time.Unix(1e9, 0)
	for d, want := range map[time.Duration]string{0: "now", -time.Second: "1 second ago", 5 * time.Minute: "in 5 minutes", 90*24*time.Hour - time.Minute: "in 90 days"} {
		if got := Relative(now.Add(d), now); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
