package offline

import (
	"errors"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// etcd's WAL also has the changes that etcd refused.
func TestEtcd_replaysMembershipChanges(t *testing.T) {
	type table = map[uint64]fsm.Member
	const fresh, taken, promotion = `{"peerURLs":["new"]}`, `{"peerURLs":["old"]}`, `{"isPromote":true}`
	oldURLs := []string{"old"}
	newURLs := []string{"new"}
	learner := fsm.Member{Name: "a", PeerURLs: oldURLs, Learner: true}

	for name, tt := range map[string]struct {
		kind    etcdwal.ChangeKind
		member  uint64
		context string
		want    table
	}{
		"add a voter":                {etcdwal.AddVoter, 2, fresh, table{1: learner, 2: {PeerURLs: newURLs}}},
		"add a voter at a taken URL": {etcdwal.AddVoter, 2, taken, table{1: learner}},
		"add a refused learner":      {etcdwal.AddLearner, 2, fresh, table{1: learner}},
		"add an allowed learner":     {etcdwal.AddLearner, 3, fresh, table{1: learner, 3: {PeerURLs: newURLs, Learner: true}}},
		"add a known learner":        {etcdwal.AddLearner, 1, fresh, table{1: learner}},
		"promote":                    {etcdwal.AddVoter, 1, promotion, table{1: {Name: "a", PeerURLs: oldURLs}}},
		"promote a stranger":         {etcdwal.AddVoter, 2, promotion, table{1: learner}},
		"update":                     {etcdwal.Update, 1, fresh, table{1: {Name: "a", PeerURLs: newURLs, Learner: true}}},
		"update a stranger":          {etcdwal.Update, 2, fresh, table{1: learner}},
		"remove":                     {etcdwal.Remove, 1, "", table{}},
	} {
		e := &Etcd{table: table{1: learner}, file: &fsm.EtcdFile{Members: table{3: {}}}}
		// Replaying a change a second time must have no further effect.
		for range 2 {
			testkit.Must(t, e.applyChange(etcdwal.Change{Kind: tt.kind, Member: tt.member, Context: []byte(tt.context)}))
			if !reflect.DeepEqual(e.table, tt.want) {
				t.Errorf("%s: members are %+v, want %+v", name, e.table, tt.want)
			}
		}
	}
}

// The samples are from real members. Their database files do not have the membership that etcd itself uses.
func TestReadEtcd_membership(t *testing.T) {
	for name, voters := range map[string]int{"3.4-restored": 1, "3.5-promoted": 2, "3.7-refused": 1} {
		dir := t.TempDir()
		if out, err := exec.Command("tar", "-xzf", filepath.Join("testdata", "etcd-"+name+".tar.gz"), "-C", dir).CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
		e, err := ReadEtcd(filepath.Join(dir, "snap", "db"), filepath.Join(dir, "wal"))
		testkit.Must(t, err)
		testkit.Must(t, e.Close())
		if len(e.Members) != voters || slices.ContainsFunc(e.Members, func(m fsm.Member) bool { return m.Learner || m.Name == "" || m.ClientURLs == nil || m.ID == 0 }) {
			t.Errorf("%s: got %+v, want %d voters", name, e.Members, voters)
		}
	}
}

func TestEtcd_rejectsInvalidChanges(t *testing.T) {
	for _, c := range []etcdwal.Change{{Kind: 99, Context: []byte("{}")}, {Kind: etcdwal.AddVoter, Context: []byte("{")}} {
		e := &Etcd{file: &fsm.EtcdFile{Members: map[uint64]fsm.Member{}}}
		if err := e.applyChange(c); !errors.Is(err, etcdwal.ErrDamaged) {
			t.Errorf("change %+v: %v", c, err)
		}
	}
}
