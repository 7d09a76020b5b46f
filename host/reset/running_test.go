package reset

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestPeersHaveQuorum(t *testing.T) {
	servers := []*conclavepb.RaftServer{
		{Id: "1", Suffrage: "voter"}, {Id: "2", Suffrage: "voter"}, {Id: "3", Suffrage: "voter"}, {Id: "4", Suffrage: "learner"},
	}
	for name, c := range map[string]struct {
		reports string // cluster/member/leader
		want    bool
	}{
		"two of three":          {"c/2/2 c/3/2", true},
		"silence":               {"", false},
		"one at two URLs":       {"c/2/2 c/2/2", false},
		"no leader":             {"c/2/ c/3/", false},
		"this member led":       {"c/2/1 c/3/1", false},
		"a copy of this member": {"c/1/2 c/2/2", false},
		"a learner":             {"c/2/2 c/4/2", false},
		"another cluster":       {"d/2/2 d/3/2", false},
	} {
		var members []doctor.Member
		for report := range strings.FieldsSeq(c.reports) {
			ids := strings.Split(report, "/")
			members = append(members, doctor.Member{Raft: &conclavepb.RaftReport{
				ClusterId: ids[0], MemberId: ids[1], Leader: ids[2], Membership: &conclavepb.RaftMembership{Servers: servers},
			}})
		}

		if got := peersHaveQuorum(members, datadir.Identity{ClusterID: 0xc, MemberID: 1}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCheckStopped_filesInUse(t *testing.T) {
	d := datadir.At(t.TempDir(), t.TempDir())
	if err := d.Save(datadir.Identity{}); err != nil {
		t.Fatal(err)
	}

	paths := []string{d.StatePath()}
	if runtime.GOOS == "linux" {
		paths = append(paths, filepath.Join(d.WAL, "1.wal"))
	}

	for _, path := range paths {
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
			t.Fatal(err)
		}

		if err := checkStopped(d); !errors.Is(err, durable.ErrInUse) {
			t.Errorf("while %s is open: %v", path, err)
		}
		if err := errors.Join(f.Close(), checkStopped(d)); err != nil {
			t.Errorf("after %s was closed: %v", path, err)
		}
	}
}

func TestRecordedClusterServes(t *testing.T) {
	own := start.Cluster{Incarnation: "own"}
	other := start.Cluster{Incarnation: "other"}
	e := start.Evidence{Record: &start.Record{Cluster: own}}
	for i, cluster := range []start.Cluster{own, other, own} {
		answer := start.Answer{Cluster: cluster, Member: uint64(i + 1), Serving: true, Members: make([]bootstrap.Member, 3)}
		e.Peers = append(e.Peers, start.Peer{Answer: answer})
		// Only the third response completes a majority of the recorded cluster.
		if got := recordedClusterServes(e); got != (i == 2) {
			t.Errorf("with %d responses: got %t", i+1, got)
		}
	}
}
