package autopilot

import (
	"testing"
	"time"
)

// observer updates a History as member 1 does while it leads.
type observer struct {
	History
	t                *testing.T
	now              time.Time
	term, membership uint64
	failure          string
}

func newObserver(t *testing.T) *observer { return &observer{t: t, now: time.Unix(0, 0), term: 1} }

// observe observes a cluster after a gap.
func (o *observer) observe(gap time.Duration, spec string) Cluster {
	o.now = o.now.Add(gap)
	c := clusterOf(o.t, 3, spec)
	c.DiscoveryError = o.failure
	o.ObserveLeader(o.now, o.term, 1)
	o.Update(o.now, autopilotPolicy(), o.membership, &c)
	return c
}

func assertEqual[T comparable](t *testing.T, label string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", label, got, want)
	}
}

// Only time in which the leader of one term has observed a condition counts, and only without a gap.
func TestHistory_durations(t *testing.T) {
	o := newObserver(t)
	c := o.observe(0, "v1 v2 v3:down")
	for range 10 {
		c = o.observe(time.Second, "v1 v2 v3:down")
	}
	assertEqual(t, "down at each observation", c.Members[2].Down, 10*time.Second)
	assertEqual(t, "never ready", c.Members[2].Unready, 10*time.Second)
	assertEqual(t, "always connected", c.Members[1].Down, 0)
	assertEqual(t, "always ready", c.Members[1].Stable, 10*time.Second)
	assertEqual(t, "no change", c.SinceChange, 10*time.Second)

	c = o.observe(time.Hour, "v1 v2:down v3:down")
	assertEqual(t, "down since the leader was suspended", c.Members[1].Down, time.Second)
	assertEqual(t, "no longer ready", c.Members[1].Stable, 0)
	assertEqual(t, "down before the leader was suspended", c.Members[2].Down, 11*time.Second)

	o.membership++
	c = o.observe(time.Second, "v1 v2:down v3")
	assertEqual(t, "back for a moment", c.Members[2].Down, 0)
	assertEqual(t, "down across a change", c.Members[1].Down, 2*time.Second)
	assertEqual(t, "settled after a change", c.SinceChange, 0)

	o.term++
	c = o.observe(time.Second, "v1 v2:down v3")
	assertEqual(t, "down in another term", c.Members[1].Down, 0)
	assertEqual(t, "stable in another term", c.Members[2].Stable, 0)
	assertEqual(t, "settled in another term", c.SinceChange, 0)
}

func TestHistory_downTimeOutlastsAFailedStart(t *testing.T) {
	o := newObserver(t)
	o.observe(0, "v1 v2 v3")
	downAfter := func(d time.Duration, state string) (down time.Duration) {
		for range d / time.Second {
			down = o.observe(time.Second, "v1 v2 "+state).Members[2].Down
		}
		return down
	}

	downAfter(5*time.Second, "v3:down")
	assertEqual(t, "while it starts", downAfter(defaultDeadAfter-time.Second, "v3:behind"), 5*time.Second)
	assertEqual(t, "after another crash", downAfter(5*time.Second, "v3:down"), 10*time.Second)
	assertEqual(t, "connected for long", downAfter(defaultDeadAfter, "v3:behind"), 0)
}

func TestHistory_unlistedNeedsACredibleAnswer(t *testing.T) {
	const departed = "v1 v2 v3:down:unlisted"
	for _, tt := range []struct {
		name, spec, failure string
		want                time.Duration
	}{
		{"a credible answer", departed, "", 2 * time.Second},
		{"a failure", departed, "timeout", 0},
		{"an empty answer", "v1:unlisted v2:unlisted v3:down:unlisted", "", 0},
		{"only a dead member", "v1:unlisted v2:down v3:down:unlisted", "", 0},
	} {
		o := newObserver(t)
		o.observe(0, departed)
		o.observe(time.Second, departed)
		o.failure = tt.failure
		assertEqual(t, tt.name, o.observe(time.Second, tt.spec).Members[2].Unlisted, tt.want)
	}
}

func TestHistory_actions(t *testing.T) {
	const spec = "v1 v2 v3 h1 h2"
	o := newObserver(t)
	o.observe(0, spec)
	c := o.observe(time.Second, spec)
	o.Record(o.now, Action{Kind: Add, Host: c.Hosts[0]}, true)
	o.Record(o.now, Action{Kind: Add, Host: c.Hosts[1]}, false)
	o.Record(o.now, Action{Kind: Transfer, Member: c.Members[1]}, false)

	c = o.observe(0, spec)
	assertEqual(t, "settled after an action", c.SinceChange, 0)
	assertEqual(t, "additions of the host", c.Hosts[0].Additions, 1)
	assertEqual(t, "failed additions", c.Hosts[1].Additions, 0)
	assertEqual(t, "terms after a failed transfer", c.Members[1].Terms, 1)
	assertEqual(t, "stable after a failed transfer", c.Members[1].Stable, 0)

	o.ObserveLeader(o.now, 2, 3)
	o.term = 3
	c = o.observe(AdditionWindow, spec)
	assertEqual(t, "additions in an earlier term", c.Additions, 1)
	assertEqual(t, "terms of another leader", c.Members[2].Terms, 1)
	assertEqual(t, "additions after the window", o.observe(time.Second, spec).Additions, 0)
	assertEqual(t, "terms after the window", o.observe(termWindow, spec).Members[2].Terms, 0)
}

// A host that autopilot has added may be terminated before its member starts. That member is eventually removed.
func TestHistory_additionThatNeverStarts(t *testing.T) {
	const spec = "v1 v2 v3 l1:down:unlisted:unstarted"
	for _, automatic := range []bool{false, true} {
		o := newObserver(t)
		c := o.observe(0, spec)
		o.Record(o.now, Action{Kind: Add, Member: c.Members[3]}, automatic)
		for range 2 * defaultDeadAfter / time.Second {
			c = o.observe(time.Second, spec)
		}
		assertEqual(t, "removed", Decide(autopilotPolicy(), c).Kind == Remove, automatic)
	}
}
