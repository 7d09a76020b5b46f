package autopilot

import (
	"testing"
	"time"
)

// An idle leader has no answer from discovery. It must get one before it chooses a voter to remove,
// but a lookup that fails must not keep the cluster from shrinking.
func TestDecide_shrinkAwaitsTheLookup(t *testing.T) {
	p := NewPolicy(true, 0, time.Second, 1)
	c := Cluster{Leader: 1, Size: 1, SinceChange: time.Hour, DiscoveryError: "no answer", LookupPending: true}
	for id := range uint64(2) {
		c.Members = append(c.Members, Member{ID: id + 1, Started: true, Connected: true, Ready: true, Stable: time.Hour})
	}
	if got := Decide(p, c); got.Kind != Wait {
		t.Errorf("during the lookup: %+v", got)
	}
	c.LookupPending = false
	if got := Decide(p, c); got.Kind != Remove {
		t.Errorf("after a failed lookup: %+v", got)
	}
}
