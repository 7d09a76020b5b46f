package branch

import (
	"maps"
	"testing"
)

// Each case returns the survivor's state, and the ID of the branch that is newer, or "".
var newerCases = map[string]func(w *simulation, c *cluster) (State, string){
	"the survivor has everything": func(_ *simulation, c *cluster) (State, string) { return c.State(), "" },
	"it has more": func(_ *simulation, c *cluster) (State, string) {
		return State{ID: c.ID, Index: c.Index + 1, Revision: c.Revision + 1}, ""
	},
	"a later snapshot of the same state": func(_ *simulation, c *cluster) (State, string) {
		c.snapshot()
		return c.State(), ""
	},
	"it lacks a write": func(_ *simulation, c *cluster) (State, string) {
		survivor := c.State()
		c.change(false)
		c.snapshot()
		return survivor, c.ID
	},
	"it lacks a revocation": func(w *simulation, c *cluster) (State, string) {
		survivor := c.State()
		c.change(true)
		if !w.continuous { // nothing has stored it
			return survivor, ""
		}
		return survivor, c.ID
	},
	"another cluster with the same cluster ID": func(w *simulation, c *cluster) (State, string) {
		other := w.newCluster(0)
		other.change(false)
		other.change(false)
		other.snapshot()
		return c.State(), ""
	},
	"a predecessor that has kept running": func(w *simulation, c *cluster) (State, string) {
		child := w.restore(0, 0, Request{})
		c.change(false)
		c.snapshot()
		return child.State(), ""
	},
	"a drill": func(w *simulation, c *cluster) (State, string) {
		w.restore(0, 1, Request{Copy: true})
		maps.Copy(w.memory[0].objects, w.memory[1].objects)
		return c.State(), ""
	},
	"the cluster was restored": func(w *simulation, c *cluster) (State, string) {
		return c.State(), w.restore(0, 0, Request{}).ID
	},
	"it was restored twice, and the earlier backups were deleted": func(w *simulation, c *cluster) (State, string) {
		child := w.restore(0, 0, Request{})
		grandchild := w.restore(0, 0, Request{})
		w.memory[0].remove(c.ID)
		w.memory[0].remove(child.ID)
		return c.State(), grandchild.ID
	},
	"it was recovered from another member": func(w *simulation, c *cluster) (State, string) {
		child := w.start(w.recovered(c.diskState), 0)
		child.snapshot()
		return c.State(), child.ID
	},
	"a recovery was undone": func(w *simulation, c *cluster) (State, string) {
		w.start(w.recovered(c.diskState), 0).snapshot()
		c.change(false)
		c.snapshot()
		return c.State(), ""
	},
	"the others were rolled back, and continued": func(w *simulation, c *cluster) (State, string) {
		saved := c.diskState
		c.change(false)
		c.snapshot()
		others := w.start(saved, 0)
		others.tick()
		return c.State(), others.ID
	},
}

func TestNewer(t *testing.T) {
	for name, prepare := range newerCases {
		for _, continuous := range []bool{false, true} {
			w := newSimulation(t, continuous)
			c := w.newCluster(0)
			c.change(false)
			c.snapshot()
			survivor, want := prepare(w, c)

			got := ""
			if b := w.read(0, 0).Newer(survivor.ID, Mark{Index: survivor.Index, Revision: survivor.Revision}); b != nil {
				got = b.ID
			}
			if got != want {
				t.Errorf("%s (continuous: %t): got %q, want %q", name, continuous, got, want)
			}
		}
	}
}
