package raftstore

import "testing"

// A new cluster has its first leader before any of raft's timers can end, which take at least
// half an election timeout. That also holds for a cluster of one member.
func TestNode_firstLeaderAtOnce(t *testing.T) {
	for _, members := range []int{1, 3} {
		leaderAmong(t, openCluster(t, members, 4*testTimeout), 0)
	}
}
