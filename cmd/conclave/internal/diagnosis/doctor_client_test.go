package diagnosis

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// An endpoint that does not respond is left out only if it must be a candidate.
func TestWithoutCandidates(t *testing.T) {
	member := func(id string, standbys ...string) doctor.Member {
		return doctor.Member{Raft: &conclavepb.RaftReport{
			MemberId: id, Autopilot: &conclavepb.AutopilotReport{Standbys: standbys},
			Membership: &conclavepb.RaftMembership{Servers: []*conclavepb.RaftServer{{Id: "1"}, {Id: "2"}}},
		}}
	}
	silent := doctor.Member{Err: "connection refused"}

	for name, c := range map[string]struct {
		all  []doctor.Member
		want int
	}{
		"a candidate":          {[]doctor.Member{member("1", "h3"), member("2", "h3"), silent}, 2},
		"no candidate":         {[]doctor.Member{member("1"), member("2"), silent}, 3},
		"more than candidates": {[]doctor.Member{member("1", "h3"), member("2", "h3"), silent, silent}, 4},
		"a member is down":     {[]doctor.Member{member("1", "h3"), silent}, 2},
	} {
		if got := len(withoutCandidates(c.all)); got != c.want {
			t.Errorf("%s: %d endpoints remain, want %d", name, got, c.want)
		}
	}
}

func TestReplacesEtcd(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	emptyDir := t.TempDir()
	usedDir := t.TempDir()
	listeningAddr := server.Listener.Addr().String()
	closedAddr := "127.0.0.1:0"
	if err := os.MkdirAll(filepath.Join(usedDir, "member", "identity.json"), 0o700); err != nil {
		t.Fatal(err)
	}

	for c, want := range map[[3]string]bool{
		{emptyDir, emptyDir, closedAddr}: false, {emptyDir, usedDir, closedAddr}: true, {emptyDir, emptyDir, listeningAddr}: true, {usedDir, usedDir, listeningAddr}: false,
	} {
		if got := replacesEtcd(c[0], c[1], c[2]); got != want {
			t.Errorf("%q: got %t", c, got)
		}
	}
}

func TestExplainUnresolved_onlyRunningMembers(t *testing.T) {
	const unresolved = "dial tcp: lookup m2 on 127.0.0.53:53: no such host"
	for _, c := range []struct {
		failure         string
		connected, want bool
	}{
		{unresolved, true, true},
		{unresolved, false, false},
		{"context deadline exceeded", true, false}, // a host that hangs stays connected for a while
		{"", true, false},
	} {
		peer := doctor.Member{Raft: &conclavepb.RaftReport{Peers: []*conclavepb.RaftPeer{{Id: "b", Inbound: c.connected}}}}
		listed := &etcdserverpb.Member{ID: 0xb, Name: "m2"}

		got := explainUnresolved(doctor.Member{At: "https://m2:2379", Err: c.failure}, listed, []doctor.Member{peer})
		if got.Advised != c.want || (got.Err != c.failure) != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
		if c.want && !strings.Contains(got.Err, "lookup m2 on 127.0.0.53:53") {
			t.Errorf("the name and the DNS server are missing: %s", got.Err)
		}
	}
}
