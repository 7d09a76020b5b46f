package start_test

import (
	"fmt"
	"slices"
	"testing"
)

// This file checks the model for false refusals.

// A task is ordinary work on a healthy cluster, or a failure that the cluster tolerates.
type task struct {
	event
	// withAutopilot and withList are the number of remedies that the operator has to apply afterwards,
	// with autopilot and with a static member list.
	withAutopilot, withList int
}

var tasks = []task{
	{event{"restart", func(_ *world, h *host) { h.restart() }}, 0, 0},
	{eventNamed("renumber"), 0, 0},
	{eventNamed("snapshot the volume of"), 0, 0},
	{eventNamed("move the directory of"), 0, 0},
	{eventNamed("start a second cluster on"), 0, 0},
	{onAllHosts("cut the power", func(_ *world, h *host) { h.restart() }), 0, 0},
	{onAllHosts("move all directories", (*world).moveDirectory), 0, 0},
	{event{"reset all hosts with --forget-cluster", func(w *world, _ *host) { w.startOver() }}, 0, 0},
	{onAllHosts("reset all hosts and restore", func(_ *world, h *host) {
		h.existing = false
		h.restore = true
		h.wipeData()
		h.snapshot = disk{} // the volumes of the former cluster are no longer legitimate
	}), 0, 0},
	{event{"restore on all hosts, although they only join", func(w *world, _ *host) {
		for h := range w.all() {
			h.existing = true
			h.snapshot = disk{}
		}
		w.requestEverywhere()
	}}, 0, 0},

	// Without autopilot, the operator readmits the host.
	{eventNamed("wipe the data of"), 0, 1},
	{eventNamed("wipe the host"), 0, 1},
	{eventNamed("replace the machine of"), 0, 1},
	{eventNamed("roll back"), 0, 1},
	// With autopilot, the operator lets the host forget its former cluster instead.
	{eventNamed("reuse a host of a deleted cluster as"), 1, 1},

	// The operator undoes the mistake, and nothing else.
	{eventNamed("pass the old directory to"), 1, 1},
	{eventNamed("put a foreign database on"), 1, 1},
	{eventNamed("put a foreign log on"), 1, 1},
	{eventNamed("restore a single-member snapshot on"), 1, 1},
	{eventNamed("restore without --wal-dir on"), 1, 1},
}

func eventNamed(name string) event {
	all := slices.Concat(hostEvents, volumeEvents)
	return all[slices.IndexFunc(all, func(e event) bool { return e.name == name })]
}

func onAllHosts(name string, do func(*world, *host)) event {
	return event{name, func(w *world, _ *host) {
		for h := range w.all() {
			do(w, h)
		}
	}}
}

// checkTasks runs all sequences of tasks up to a length, on the first and the last host.
func checkTasks(t *testing.T, s scenario, length int) {
	x := newExplorer()
	first := s.firstState()
	histories := map[world]string{first: ""}
	frontier := []world{first}

	// Search breadth-first, and expand each state only once.
	for range length {
		var next []world
		for _, from := range frontier {
			for _, task := range tasks {
				for _, i := range []int{0, s.hosts - 1} {
					history := fmt.Sprintf("%s%s (%s); ", histories[from], task.name, from.hosts[i].addr)
					w := x.perform(from, task, i)
					if w.ended() {
						t.Fatalf("%s (exemption %d), after: %s\n%s", w.violation, w.exemption, history, &w)
					}
					if _, seen := histories[w]; !seen {
						histories[w] = history
						next = append(next, w)
					}
				}
			}
		}
		frontier = next
	}

	t.Logf("%d healthy states within %d tasks", len(histories), length)
}

// perform returns the state after a task and the remedies that it needs. That state is healthy, or has ended.
func (x *explorer) perform(w world, task task, host int) world {
	task.do(&w, &w.hosts[host])
	w.elect()
	w.settle(schedule(host > 0), x.idle)

	remedies := task.withList
	if w.autopilot {
		remedies = task.withAutopilot
	}
	for range remedies {
		w, _ = x.remedy(w)
	}

	if w.checkSettled(); !w.healthy() {
		w.violate(needlessStep)
	}
	return w
}
