package autopilot

import (
	"testing"
	"time"
)

// A removed host has time to be stopped before it becomes a learner, unless the cluster needs it.
func TestDecide_removedHost(t *testing.T) {
	p := NewPolicy(true, 0, time.Second, 1)

	for _, c := range []struct {
		name    string
		size    int
		removed bool
		settled time.Duration
		want    Kind
	}{
		{"surplus", 1, true, p.Cooldown, Wait},
		{"surplus, later", 1, true, p.RejoinDelay, Add},
		{"needed", 2, true, p.Cooldown, Add},
		{"never a member", 1, false, p.Cooldown, Add},
	} {
		got := Decide(p, Cluster{
			Leader: 1, Size: c.size, SinceChange: c.settled,
			Members: []Member{{ID: 1, Name: "m1", Started: true, Connected: true, Ready: true, Listed: true}},
			Hosts:   []Host{{Name: "m2", Listed: true, Removed: c.removed}},
		})
		if got.Kind != c.want {
			t.Errorf("%s: %+v, want %q", c.name, got, c.want)
		}
	}
}

// A scale-down removes a member before it lowers the target size, and may restart the other members.
func TestDecide_departingHost(t *testing.T) {
	p := NewPolicy(true, 0, time.Second, 1)

	for _, c := range []struct {
		name          string
		size          int
		settled, down time.Duration
		token         uint64
		want          Kind
	}{
		{"the size is about to be lowered", 4, p.Cooldown, 0, 0, Wait},
		{"the size stays", 4, p.Grace, 0, 0, Add},
		{"it has a new join token", 4, p.Cooldown, 0, 7, Add},
		{"a voter restarts", 3, p.Grace, p.Cooldown, 0, Wait},
		{"a voter stays down", 3, p.Grace, p.Grace, 0, Add},
	} {
		got := Decide(p, Cluster{
			Leader: 1, Size: c.size, SinceChange: c.settled, Manual: true,
			Members: []Member{
				{ID: 1, Connected: true, Ready: true}, {ID: 2, Connected: true, Ready: true},
				{ID: 3, Connected: c.down == 0, Down: c.down},
			},
			Hosts: []Host{{Name: "m4", ID: c.token, Listed: true, Removed: true}},
		})
		if got.Kind != c.want {
			t.Errorf("%s: %+v, want %q", c.name, got, c.want)
		}
	}
}

func TestHistory_manualChange(t *testing.T) {
	var h History
	now := time.Now()
	expect := func(membership uint64, manual bool) {
		t.Helper()
		var c Cluster
		h.Update(now, Policy{}, membership, &c)
		if c.Manual != manual {
			t.Errorf("membership %d: Manual is %t", membership, c.Manual)
		}
	}

	h.ObserveLeader(now, 1, 1)
	expect(1, true)

	h.Record(now, Action{Kind: Remove}, true)
	expect(2, false)
	expect(2, false)
	expect(3, true)

	h.Record(now, Action{Kind: Remove}, false)
	expect(4, true)

	h.Record(now, Action{Kind: Transfer}, true)
	h.ObserveLeader(now, 3, 1)
	expect(5, true)
}
