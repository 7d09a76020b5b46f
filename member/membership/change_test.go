package membership

import (
	"testing"

	"github.com/conclave-kv/conclave/raftstore"
)

// After a lost response, the member table shows whether the change was made.
func TestIsApplied_readsOutcomeFromMembers(t *testing.T) {
	_, host := newCluster(t, "VVL")
	for _, tt := range []struct{ made, notMade raftstore.Change }{
		{raftstore.Change{Op: raftstore.OpAdd, ID: 2}, raftstore.Change{Op: raftstore.OpAdd, ID: 9}},
		{raftstore.Change{Op: raftstore.OpRemove, ID: 9}, raftstore.Change{Op: raftstore.OpRemove, ID: 2}},
		{raftstore.Change{Op: raftstore.OpPromote, ID: 2}, raftstore.Change{Op: raftstore.OpPromote, ID: 3}},
		{
			raftstore.Change{Op: raftstore.OpUpdate, ID: 2, PeerURLs: []string{peerURL(2)}},
			raftstore.Change{Op: raftstore.OpUpdate, ID: 2, PeerURLs: []string{peerURL(9)}},
		},
	} {
		if members := host.View().Members; !isApplied(members, tt.made) || isApplied(members, tt.notMade) {
			t.Errorf("want %+v made, and %+v not", tt.made, tt.notMade)
		}
	}
}

func TestNewID_skipsRemovedIDs(t *testing.T) {
	m, host := newCluster(t, "VVV")
	host.configure("VV-")
	candidates := []uint64{0, 3, 4}
	m.cfg.MemberID = func([]string, string) (id uint64) {
		id, candidates = candidates[0], candidates[1:]
		return id
	}
	if id := m.newID(nil); id != 4 {
		t.Errorf("new ID is %d, want 4", id)
	}
}
