package member

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/mesh"
)

// A write travels to the leader and to a majority, so other distant members do not count.
func TestRoundTrip_leaderAndMajority(t *testing.T) {
	const self = 1
	for name, c := range map[string]struct {
		trips  []time.Duration // to members 2, 3 and so on
		leader uint64
		want   time.Duration
	}{
		"alone":            {nil, self, 0},
		"no leader":        {[]time.Duration{1, 80}, 0, 0},
		"distant minority": {[]time.Duration{80, 1}, self, 1},
		"distant leader":   {[]time.Duration{80, 1}, 2, 80},
		"distant majority": {[]time.Duration{80, 1, 20, 90}, 3, 20},
		"four members":     {[]time.Duration{80, 1, 20}, self, 20},
	} {
		var peers []mesh.PeerStatus
		for i, trip := range c.trips {
			peers = append(peers, mesh.PeerStatus{ID: uint64(i + 2), RTT: trip})
		}

		if got := roundTrip(peers, c.leader); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
