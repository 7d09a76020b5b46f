package start_test

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var extraEvents = flag.Int("extra-events", 0, "raise the bound of TestModel by this number of events")

// A scenario is a first state, and the number of events that may follow it.
type scenario struct {
	name      string
	autopilot bool
	token     bool // autopilot with a discovery token
	hosts     int
	// formed: the hosts have formed their cluster. Otherwise events also interrupt them after each round.
	formed bool
	// recovered: the last host was then recovered while the others were down, and they have met it since.
	recovered bool
	// beginning says whether, and why, the last host is down and has never been a member of the cluster.
	beginning beginning
	// volumes: volumeEvents happen too.
	volumes bool
	// requests: requestEvents happen too.
	requests bool
	// oldSecret and backsUp are as in world, once the cluster has formed. traces: traceEvents happen too.
	oldSecret, backsUp, traces bool
	events                     int
	// script, if set, is the only sequence of events.
	script []string
}

var scenarios = []scenario{
	{name: "autopilot", autopilot: true, hosts: 3, formed: true, events: 3},
	{name: "autopilot with a standby", autopilot: true, hosts: 4, formed: true, events: 2},
	{name: "autopilot at the first start", autopilot: true, hosts: 3, events: 2},
	{name: "static list", hosts: 3, formed: true, events: 3},
	{name: "static list at the first start", hosts: 3, events: 2},
	{name: "a token", token: true, hosts: 3, formed: true, events: 2},
	{name: "a token at the first start", token: true, hosts: 3, events: 2},
	{name: "a late founder", hosts: 3, formed: true, beginning: lateEmpty, events: 2},
	{name: "a late founder after a takeover", hosts: 3, formed: true, beginning: lateConverted, events: 2},
	{name: "a late founder after snapshot restore", hosts: 3, formed: true, beginning: lateRestored, events: 2},
	{name: "a member from before snapshot restore", hosts: 3, formed: true, beginning: lastNotRestored, events: 2},
	{name: "autopilot after a recovery", autopilot: true, hosts: 3, formed: true, recovered: true, events: 2},
	{name: "static list after a recovery", hosts: 3, formed: true, recovered: true, events: 2},
	{name: "autopilot with volumes", autopilot: true, hosts: 3, formed: true, volumes: true, events: 2},
	{name: "static list with volumes", hosts: 3, formed: true, volumes: true, events: 2},
	{name: "autopilot with restore requests", autopilot: true, hosts: 3, formed: true, requests: true, events: 2},
	{name: "a standby with restore requests", autopilot: true, hosts: 4, formed: true, requests: true, events: 2},
	{name: "static list with restore requests", hosts: 3, formed: true, requests: true, events: 2},
	{name: "autopilot with an old secret", autopilot: true, hosts: 3, formed: true, oldSecret: true, traces: true, events: 2},
	{name: "static list with an old secret", hosts: 3, formed: true, oldSecret: true, traces: true, events: 2},
	{name: "autopilot with backups", autopilot: true, hosts: 3, formed: true, backsUp: true, traces: true, events: 2},
	{name: "static list with backups", hosts: 3, formed: true, backsUp: true, traces: true, events: 2},
	{name: "autopilot on the seventh day", autopilot: true, hosts: 3, traces: true, events: 2},
	{name: "static list on the seventh day", hosts: 3, traces: true, events: 2},
}

// TestModel runs Decide in every state that up to five hosts reach within a number of events. Between two
// events the hosts do nothing, or run until nothing changes, in either schedule. It checks the properties in
// invariants_test.go, and that from each state the remedies lead to one serving cluster with the data. It also
// checks that the model reaches the rules, and that legitimate work needs no more remedies than it should.
func TestModel(t *testing.T) {
	oldPercent := debug.SetGCPercent(400) // most of what Decide allocates is garbage at once
	t.Cleanup(func() { debug.SetGCPercent(oldPercent) })

	t.Run("rules", checkRulesReached)
	for name, s := range map[string]scenario{"autopilot": autopilot, "a static list": static} {
		t.Run("legitimate work with "+name, func(t *testing.T) {
			t.Parallel()
			s.oldSecret = true // so that no task may depend on a new secret or an empty destination
			s.backsUp = true
			checkTasks(t, s, 2+*extraEvents)
		})
	}
	for name, b := range map[string]beginning{"no data": lateEmpty, "a takeover": lateConverted, "snapshot restore": lateRestored} {
		t.Run("the last founder starts with "+name, func(t *testing.T) { checkLateFounder(t, b) })
	}

	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.events += *extraEvents - testkit.Cases(1, 0)
			x := explore(s)
			t.Logf("%d states within %d events; remedies followed in %d; exempt: %d formed and %d joined without any evidence, %d out of sight",
				len(x.origins), s.events, len(x.outcomes), x.exempt[noEvidence], x.exempt[joinedWithoutRecord], x.exempt[undiscoverable])
			for _, f := range x.failures {
				t.Errorf("%d states: %s\n%s", f.states, f.summary, f.details)
			}
		})
	}
}

// An explorer searches breadth-first, so the first example of each violation is a shortest one.
type explorer struct {
	events      []event // those that happen to one host
	worldEvents []event
	origins     map[world]origin
	outcomes    map[world]violation // of following the remedies from a settled state
	idle        map[world]bool
	exempt      [exemptions]int
	failures    map[violation]*failure
}

// An origin is the transition by which a state was first reached.
type origin struct {
	from *world
	by   string
	host address
}

func (o origin) String() string { return strings.TrimSpace(o.by + " " + o.host.name()) }

type failure struct {
	states  int
	summary string // the violation, and the events before it
	details string // the operator's actions, and the last state
}

func (s scenario) firstState() world {
	w := world{autopilot: s.autopilot}
	for range s.hosts {
		w.listed |= setOf(w.addHost(w.unusedAddress()).addr)
	}
	if s.token {
		w.register()
	}

	switch {
	case s.beginning != withAllFounders:
		w.beginWithoutLast(s.beginning)
	case s.formed:
		w.settle(forward, map[world]bool{})
	}

	w.oldSecret = s.oldSecret
	w.backsUp = s.backsUp
	if s.recovered {
		for h := range w.all() {
			h.setPhase(off)
		}
		w.recover(&w.hosts[s.hosts-1], true)
		for i := s.hosts - 1; i >= 0; i-- {
			w.hosts[i].setPhase(booting)
			w.settle(forward, map[world]bool{})
		}
	}
	return w
}

func newExplorer() *explorer {
	return &explorer{
		events: hostEvents, worldEvents: worldEvents,
		origins: map[world]origin{}, outcomes: map[world]violation{}, idle: map[world]bool{}, failures: map[violation]*failure{},
	}
}

// explore visits the states level by level. Each level has one more event than the one before.
func explore(s scenario) *explorer {
	x := newExplorer()
	if s.volumes {
		x.events = slices.Concat(x.events, volumeEvents)
	}
	if s.requests {
		x.events = slices.Concat(x.events, requestEvents)
	}
	if s.traces {
		x.worldEvents = slices.Concat(x.worldEvents, traceEvents)
	}

	level := x.visit(nil, s.firstState(), origin{})
	for events := 0; ; events++ {
		for i := 0; i < len(level); i++ { // it grows meanwhile
			level = x.runHosts(level, level[i], !s.formed && events < s.events)
		}
		if events == s.events {
			return x
		}

		var next []*world
		for _, w := range level {
			next = x.applyEvents(next, w, s.script[min(events, len(s.script)):])
		}
		level = next
	}
}

// visit appends a state to the queue, if it is new and has successors.
func (x *explorer) visit(queue []*world, w world, o origin) []*world {
	if _, seen := x.origins[w]; seen {
		return queue
	}
	x.origins[w] = o
	switch {
	case w.violation != 0:
		x.fail(w.violation, w)
	case w.exemption != 0:
		x.exempt[w.exemption]++
	default:
		return append(queue, new(w))
	}
	return queue
}

// applyEvents visits the states after each event or, with a script, after its first one.
func (x *explorer) applyEvents(queue []*world, from *world, script []string) []*world {
	apply := func(e event, i int, at address) {
		o := origin{from, e.name, at}
		if len(script) > 0 && o.String() != script[0] {
			return
		}
		w := *from
		e.do(&w, &w.hosts[i])
		w.elect()
		queue = x.visit(queue, w, o)
	}

	for i, h := range from.hosts {
		if h.addr != 0 && !from.isForeign(&h) {
			for _, e := range x.events {
				apply(e, i, h.addr)
			}
		}
	}

	for _, e := range x.worldEvents {
		apply(e, 0, 0)
	}
	return queue
}

// runHosts visits the states that the hosts reach without an event. It checks a state in which they are idle.
func (x *explorer) runHosts(queue []*world, from *world, byRounds bool) []*world {
	for _, s := range []schedule{forward, backward} {
		w := *from
		if !x.idle[w] {
			w.round(s)
		}
		if w == *from { // the hosts are idle
			if v := x.outcome(w, 0); v != 0 {
				x.fail(v, w)
			}
			break
		}
		if !byRounds {
			w.settle(s, x.idle)
		}
		queue = x.visit(queue, w, origin{from: from, by: map[schedule]string{forward: "run forward", backward: "run backward"}[s]})
	}
	return queue
}

// maxRemedies bounds the operator's actions.
const maxRemedies = 20

// outcome checks a settled state, and follows the remedies from there.
func (x *explorer) outcome(w world, remedies int) violation {
	v, known := x.outcomes[w]
	if known {
		return v
	}
	switch next, action := x.remedy(w); {
	case next.ended() || action == "":
		v = next.violation
		x.exempt[next.exemption]++
	case remedies == maxRemedies:
		v = circularAdvice
	default:
		v = x.outcome(next, remedies+1)
	}
	x.outcomes[w] = v
	return v
}

// remedy returns the settled state after the operator's next action. There is none in a healthy state.
func (x *explorer) remedy(w world) (next world, action string) {
	next = w
	if next.checkSettled(); next.ended() || next.healthy() {
		return next, ""
	}
	if action = next.intervene(); action == "" {
		next.violate(deadEnd)
		return next, ""
	}

	next.elect()
	// If there was intact data, a remedy must neither remove all of it nor lead to a second cluster beside it.
	next.settle(forward, x.idle)
	secondCluster := next.exemption != 0 && next.exemption != joinedWithoutRecord
	restoring := w.any(func(h *host) bool { return h.request.state == requestWaits }) // the operator has given the data up
	if w.any(w.hasData) && !restoring && (secondCluster || !next.any(next.hasData)) {
		next.violation = dataAbandoned
	}
	return next, action
}

// fail counts a violation, and describes its first example.
func (x *explorer) fail(v violation, w world) {
	if x.failures[v] == nil {
		var steps []string
		for o := x.origins[w]; o.from != nil; o = x.origins[*o.from] {
			steps = append(steps, o.String())
		}
		slices.Reverse(steps)

		f := &failure{summary: fmt.Sprintf("%s, after: %s", v, strings.Join(steps, "; "))}
		for n := 0; !w.ended() && n < maxRemedies; n++ {
			var action string
			if w, action = x.remedy(w); action != "" {
				f.details += action + "\n"
			}
		}
		f.details += w.String()
		x.failures[v] = f
	}
	x.failures[v].states++
}
