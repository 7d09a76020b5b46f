package membership

import (
	"errors"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore"
)

// Readmit is a removal and an addition. It must find the member again after each of them.
func TestLostMember_resumesAfterEachStep(t *testing.T) {
	_, host := newCluster(t, "VVd")
	want := func(step string, id uint64) {
		t.Helper()
		for _, nameOrID := range []string{"m3", "3"} {
			lost, err := lostMember(host.View().Members, nameOrID)
			if err != nil || lost.ID != id || !slices.Equal(lost.PeerURLs, []string{peerURL(3)}) {
				t.Errorf("%s, %s: %+v, %v; want ID %d", nameOrID, step, lost, err, id)
			}
		}
	}

	want("before the removal", 3)
	host.configure("VV-")
	want("after the removal", 0)

	host.machine.Configure(host.index+1, 1, &conclavepb.Configuration{Servers: []*conclavepb.Server{
		{Id: 1}, {Id: 2}, {Id: 4, PeerUrls: []string{peerURL(3)}},
	}})
	host.machine.Publish()
	want("after the addition", 4)
}

func TestLostMember_needsUniqueName(t *testing.T) {
	_, host := newCluster(t, "VVu")
	host.publish(2, "m1")
	for name, want := range map[string]error{"m1": ErrNameDoubled, "other": ErrNameUnknown, "": ErrNameUnknown} {
		if _, err := lostMember(host.View().Members, name); !errors.Is(err, want) {
			t.Errorf("name %q: %v, want %v", name, err, want)
		}
	}
}

func TestCheckReadmit_rejectsBeforeTheRemoval(t *testing.T) {
	for cluster, want := range map[string]error{"VVd": nil, "VVr": ErrMemberAlive, "Vrd": ErrUnhealthy} {
		m, _ := newCluster(t, cluster)
		if err := m.checkReadmit(raftstore.OpAdd, 3); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", cluster, err, want)
		}
	}
}
