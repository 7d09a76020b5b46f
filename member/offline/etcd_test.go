package offline

import (
	"errors"
	"reflect"
	"testing"

	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Changes in etcd's WAL may already be in its database file, so replaying one must be harmless.
func TestEtcd_replaysMembershipChanges(t *testing.T) {
	type table = map[uint64]fsm.Member
	context := []byte(`{"peerURLs":["new"]}`)
	oldURLs, newURLs := []string{"old"}, []string{"new"}
	learner := fsm.Member{ID: 1, Name: "a", PeerURLs: oldURLs, Learner: true}
	for name, tt := range map[string]struct {
		kind   etcdwal.ChangeKind
		member uint64
		want   table
	}{
		"add a voter":          {etcdwal.AddVoter, 2, table{1: learner, 2: {ID: 2, PeerURLs: newURLs}}},
		"add a learner":        {etcdwal.AddLearner, 2, table{1: learner, 2: {ID: 2, PeerURLs: newURLs, Learner: true}}},
		"add a known learner":  {etcdwal.AddLearner, 1, table{1: learner}},
		"add a removed member": {etcdwal.AddVoter, 3, table{1: learner}},
		"promote":              {etcdwal.AddVoter, 1, table{1: {ID: 1, Name: "a", PeerURLs: oldURLs}}},
		"update":               {etcdwal.Update, 1, table{1: {ID: 1, Name: "a", PeerURLs: newURLs, Learner: true}}},
		"remove":               {etcdwal.Remove, 1, table{}},
	} {
		e := &Etcd{file: &fsm.EtcdFile{Members: table{1: learner}, Removed: map[uint64]bool{3: true}}}
		for range 2 {
			must(t, e.change(etcdwal.Change{Kind: tt.kind, Member: tt.member, Context: context}))
			if !reflect.DeepEqual(e.file.Members, tt.want) {
				t.Errorf("%s: members are %+v, want %+v", name, e.file.Members, tt.want)
			}
		}
	}
}

func TestEtcd_rejectsInvalidChanges(t *testing.T) {
	for _, c := range []etcdwal.Change{{Kind: 99, Context: []byte("{}")}, {Kind: etcdwal.AddVoter, Context: []byte("{")}} {
		e := &Etcd{file: &fsm.EtcdFile{Members: map[uint64]fsm.Member{}}}
		if err := e.change(c); !errors.Is(err, etcdwal.ErrDamaged) {
			t.Errorf("change %+v: %v", c, err)
		}
	}
}
