package shares

import (
	"fmt"
	"testing"
)

// After flooding flows have taken all that they may, another flow still gets a share.
func TestReserve_floodsLeaveCapacity(t *testing.T) {
	const room = 1 << 16
	for _, c := range []struct {
		name  string
		flood func(n int) Flow
		other Flow
		left  int64 // at least
	}{
		{"one flow", func(int) Flow { return Flow{Caller: user(1), Prefix: "/events/"} }, Flow{Caller: user(1), Prefix: "/leases/"}, room * 3 / 4},
		{"ever new prefixes", func(n int) Flow { return Flow{Caller: user(1), Prefix: fmt.Sprint(n)} }, flowOf(0), room / 2},
		{"a hundred callers", func(n int) Flow { return flowOf(1 + n%100) }, flowOf(0), room / 30},
		{"ever new callers", func(n int) Flow { return flowOf(1 + n) }, Flow{}, room / 2},
	} {
		var r Reserve
		remaining := int64(room)
		for n := range 2 * room {
			if f := c.flood(n); r.Allows(f, remaining) {
				r.Take(f, 1)
				remaining--
			}
		}

		if remaining < c.left || remaining == room || !r.Allows(c.other, remaining) {
			t.Errorf("%s: %d of %d are left, and another flow is allowed: %v", c.name, remaining, room, r.Allows(c.other, remaining))
		}
		if len(r.callers) > maxReserveEntries+1 || len(r.flows) > maxReserveEntries {
			t.Errorf("%s: it knows %d callers and %d flows", c.name, len(r.callers), len(r.flows))
		}
	}
}

func TestReserve_memberTakesAll(t *testing.T) {
	var r Reserve
	r.Take(Flow{}, 1000)
	if !r.Allows(Flow{}, 1) || r.Allows(Flow{}, 0) {
		t.Errorf("allowed with room for 1: %v, without room: %v", r.Allows(Flow{}, 1), r.Allows(Flow{}, 0))
	}
}
