package raftstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

// changingRaft is in term 3 under member 1. As soon as it is asked for the leader, it is in term
// 4 without one.
type changingRaft struct{ calls int }

func (r *changingRaft) CurrentTerm() uint64 { return uint64(3 + min(r.calls, 1)) }

func (r *changingRaft) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	if r.calls++; r.calls > 1 {
		return "", ""
	}
	return "", serverID(1)
}

// A leader is never reported together with a later term than its own.
func TestLeadership_ofOneTerm(t *testing.T) {
	if got, want := leadershipOf(&changingRaft{}), (Leadership{Leader: 0, Term: 4}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
