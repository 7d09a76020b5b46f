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

// look observes a cluster after a gap.
func (o *observer) look(gap time.Duration, spec string) Cluster {
	o.now = o.now.Add(gap)
	c := clusterOf(o.t, 3, spec)
	c.Discovery = o.failure
	o.Follow(o.now, o.term, 1)
	o.Update(o.now, managing(), o.membership, &c)
	return c
}

func want[T comparable](t *testing.T, label string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", label, got, want)
	}
}

// Only time in which the leader of one term has observed a condition counts, and only without a gap.
func TestHistory_durations(t *testing.T) {
	o := newObserver(t)
	c := o.look(0, "v1 v2 v3:down")
	for range 10 {
		c = o.look(time.Second, "v1 v2 v3:down")
	}
	want(t, "down at each observation", c.Members[2].Down, 10*time.Second)
	want(t, "never ready", c.Members[2].Unready, 10*time.Second)
	want(t, "always connected", c.Members[1].Down, 0)
	want(t, "always ready", c.Members[1].Stable, 10*time.Second)
	want(t, "no change", c.Settled, 10*time.Second)

	c = o.look(time.Hour, "v1 v2:down v3:down")
	want(t, "down since the leader was suspended", c.Members[1].Down, time.Second)
	want(t, "no longer ready", c.Members[1].Stable, 0)
	want(t, "down before the leader was suspended", c.Members[2].Down, 11*time.Second)

	o.membership++
	c = o.look(time.Second, "v1 v2:down v3")
	want(t, "back for a moment", c.Members[2].Down, 0)
	want(t, "down across a change", c.Members[1].Down, 2*time.Second)
	want(t, "settled after a change", c.Settled, 0)

	o.term++
	c = o.look(time.Second, "v1 v2:down v3")
	want(t, "down in another term", c.Members[1].Down, 0)
	want(t, "stable in another term", c.Members[2].Stable, 0)
	want(t, "settled in another term", c.Settled, 0)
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
		o.look(0, departed)
		o.look(time.Second, departed)
		o.failure = tt.failure
		want(t, tt.name, o.look(time.Second, tt.spec).Members[2].Unlisted, tt.want)
	}
}

func TestHistory_actions(t *testing.T) {
	const spec = "v1 v2 v3 h1 h2"
	o := newObserver(t)
	o.look(0, spec)
	c := o.look(time.Second, spec)
	o.Record(o.now, Action{Kind: Add, Host: c.Hosts[0]}, true)
	o.Record(o.now, Action{Kind: Add, Host: c.Hosts[1]}, false)
	o.Record(o.now, Action{Kind: Transfer, Member: c.Members[1]}, false)

	c = o.look(0, spec)
	want(t, "settled after an action", c.Settled, 0)
	want(t, "additions of the host", c.Hosts[0].Additions, 1)
	want(t, "failed additions", c.Hosts[1].Additions, 0)
	want(t, "terms after a failed transfer", c.Members[1].Terms, 1)
	want(t, "stable after a failed transfer", c.Members[1].Stable, 0)

	o.Follow(o.now, 2, 3)
	o.term = 3
	c = o.look(AdditionWindow, spec)
	want(t, "additions in an earlier term", c.Additions, 1)
	want(t, "terms of another leader", c.Members[2].Terms, 1)
	want(t, "additions after the window", o.look(time.Second, spec).Additions, 0)
	want(t, "terms after the window", o.look(TermWindow, spec).Members[2].Terms, 0)
}

// A host that autopilot has added may be terminated before its member starts. That member is eventually removed.
func TestHistory_additionThatNeverStarts(t *testing.T) {
	const spec = "v1 v2 v3 l1:down:unlisted:unstarted"
	for _, automatic := range []bool{false, true} {
		o := newObserver(t)
		c := o.look(0, spec)
		o.Record(o.now, Action{Kind: Add, Member: c.Members[3]}, automatic)
		for range 2 * DefaultDeadAfter / time.Second {
			c = o.look(time.Second, spec)
		}
		want(t, "removed", Decide(managing(), c).Kind == Remove, automatic)
	}
}
