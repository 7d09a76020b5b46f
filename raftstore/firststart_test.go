package raftstore

import (
	"errors"
	"testing"

	"github.com/conclave-kv/conclave/mesh"
)

// A peer that has only dialled may still drop the connection when it learns which member
// answers. It does so with a member that lost its data directory.
func TestAllPeersDecided_dialledAloneIsNoConsent(t *testing.T) {
	down := errors.New("connection refused")

	for _, c := range []struct {
		name        string
		peers       []mesh.PeerStatus
		first, join bool // settled for an initial member, and for one that joins
	}{
		{"both accepted", []mesh.PeerStatus{{Outbound: true}, {Inbound: true, Outbound: true}}, true, true},
		{"one accepted, one is down", []mesh.PeerStatus{{Outbound: true}, {LastError: down}}, false, true},
		{"one has only dialled", []mesh.PeerStatus{{Inbound: true}, {LastError: down}}, false, false},
		{"one has only dialled and cannot be dialled", []mesh.PeerStatus{{Inbound: true, LastError: down}, {Outbound: true}}, false, false},
		{"one was not tried yet", []mesh.PeerStatus{{Outbound: true}, {}}, false, false},
	} {
		if got := allPeersDecided(c.peers, false); got != c.first {
			t.Errorf("%s: settled is %t for an initial member", c.name, got)
		}
		if got := allPeersDecided(c.peers, true); got != c.join {
			t.Errorf("%s: settled is %t for one that joins", c.name, got)
		}
	}
}

// Two data directories of a joining member can never both get a majority, because only the other
// members count.
func TestFirstStart_quorum(t *testing.T) {
	for members := 2; members <= 8; members++ {
		a := FirstStart{Members: make([]uint64, members), Joining: true}
		others := members - 1
		if required := a.quorum() - 1; 2*required <= others || required > others {
			t.Errorf("of %d other members, %d must record the start of a joining one", others, required)
		}
		a.Joining = false
		if a.quorum() != members/2+1 {
			t.Errorf("%d of %d members have to agree", a.quorum(), members)
		}
	}
}
