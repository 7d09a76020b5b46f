package branch

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// changeSet is a set of writes and revocations, one bit for each.
type changeSet uint64

// diskState is the persistent state of a cluster's members.
type diskState struct {
	State
	cluster uint64
	origin  *Record
	changes changeSet
	// discarded are the facts that an operator has chosen to give up on the way to this state.
	discarded changeSet
}

// simulation has clusters with real Trackers, and their stores. It knows the content of each backup.
type simulation struct {
	t          testing.TB
	stores     [4]Store
	memory     [4]*memStore
	continuous bool
	second     int
	ids        int
	// all and revocations are the facts so far.
	all, revocations changeSet
	content          map[string]diskState // by the name of a snapshot or segment
}

func newSimulation(t testing.TB, continuous bool) *simulation {
	w := &simulation{t: t, continuous: continuous, content: map[string]diskState{}}
	for i := range w.stores {
		w.memory[i], w.stores[i] = newStore(fmt.Sprint("/store", i))
	}
	return w
}

func (w *simulation) now() time.Time { w.second += 2; return at(w.second) }

func (w *simulation) newID() string { w.ids++; return fmt.Sprintf("%032x", w.ids) }

// cluster is a running cluster.
type cluster struct {
	*simulation
	diskState
	storeIndex int // index of the store that receives its backups
	tracker    *Tracker
	last       backup.Name
	shipped    uint64
	finding    Finding
}

// newCluster starts a new, empty cluster.
func (w *simulation) newCluster(to int) *cluster {
	c := w.start(diskState{State: State{ID: w.newID(), Index: 3, Revision: 1}, cluster: 1}, to)
	c.snapshot()
	return c
}

// start starts the members on some disks. They have not stored anything yet.
func (w *simulation) start(d diskState, to int) *cluster {
	c := &cluster{simulation: w, diskState: d, storeIndex: to}
	if d.origin != nil && d.Record == "" {
		origin := *d.origin
		origin.ID = d.ID
		c.Record = origin.String()
	}

	c.tracker = NewTracker(TrackerOptions{Store: w.stores[to], Member: c, Cluster: d.cluster, ID: 1, Now: w.now, Log: zerolog.Nop()})
	return c
}

func (*cluster) Leads() (bool, <-chan struct{}) { return true, nil }
func (*cluster) Sync(context.Context) error     { return nil }
func (c *cluster) State() State                 { return c.diskState.State }

func (c *cluster) Start(_ context.Context, r Record, since State) error {
	if since.Record == c.Record {
		c.ID = r.ID
		c.Record = r.String()
	}
	return nil
}

// examine does what the Keeper does every minute, and reports whether a snapshot is due.
func (c *cluster) examine() (due bool, err error) {
	list, err := c.tracker.Snapshots(c.t.Context())
	if err == nil {
		c.finding.Conflict, c.finding.Note, due, err = c.tracker.Examine(c.t.Context(), list, c.last)
	}
	return due || c.last.Incarnation != c.ID, err
}

// tick runs the periodic check, and takes a snapshot if one is due.
func (c *cluster) tick() {
	c.tracker.aliveAt = time.Time{}
	c.tracker.foreignAt = time.Time{}
	due, err := c.examine()
	if testkit.Must(c.t, err); due {
		c.snapshot()
	}
}

func (c *cluster) snapshot() {
	_, err := c.examine()
	testkit.Must(c.t, err)
	c.last = backup.Name{Cluster: c.cluster, Member: 1, Time: c.now(), Revision: c.Revision, Incarnation: c.ID}
	if c.shipped = c.Index; c.continuous {
		c.last.Index = c.Index
	}
	c.store(c.last.String())
	_, err = c.examine()
	testkit.Must(c.t, err)
}

func (c *cluster) store(name string) {
	c.memory[c.storeIndex].objects[name] = nil
	c.content[name] = c.diskState
}

// change commits a write or a revocation, which raises no revision, and ships it.
func (c *cluster) change(revocation bool) {
	fact := c.all + 1 // the next unused bit
	after := c.Revision
	c.all |= fact
	c.changes |= fact
	if c.Index++; revocation {
		c.revocations |= fact
	} else {
		c.Revision++
	}

	if now := c.now(); c.continuous && c.shipped > 0 {
		c.store(segment.Name{Cluster: c.cluster, Incarnation: c.ID, First: c.shipped + 1, Last: c.Index, After: after, Revision: c.Revision, From: now, To: now, Member: 1}.String())
		c.shipped = c.Index
	}
}

// recovered returns the disks after conclave recover on a survivor with d.
func (w *simulation) recovered(d diskState) diskState {
	parent := ParseRecord(d.Record)
	parent.ID = d.ID
	first := d.Revision + RevisionBump
	d.origin = new(parent.Child(Recovery, d.cluster, Mark{d.Index, d.Revision, w.now()}, first))
	d.State = State{ID: w.newID(), Index: 3, Revision: first}
	d.cluster = uint64(w.ids + 100)
	return d
}

func (w *simulation) read(from, to int) *Tree {
	tree, err := Read(w.t.Context(), w.stores[from], w.stores[to])
	testkit.Must(w.t, err)
	return tree
}

// state returns the newest state of a window that is not after a time, which may be zero.
func (w *simulation) state(window segment.Window, target time.Time) (d diskState, p segment.Point) {
	consider := func(name string, q segment.Point) {
		if !q.Time.Before(p.Time) && (target.IsZero() || !q.Time.After(target)) {
			d = w.content[name]
			p = q
		}
	}
	for _, b := range window.Bases {
		consider(b.Name.String(), segment.Point{Index: b.Index, Revision: b.Revision, Time: b.Time})
	}
	for _, s := range window.Segments {
		consider(s.Name.String(), segment.Point{Index: s.Last, Revision: s.Revision, Time: s.To})
	}
	return d, p
}

// restored returns the disks after a restore, and its claim.
func (w *simulation) restored(tree *Tree, r Request) (diskState, Claim, error) {
	c, err := tree.Choose(r)
	if err != nil {
		return diskState{}, Claim{}, err
	}
	source, window, err := c.Window(segment.Target{Time: r.Time})
	if err != nil {
		return diskState{}, Claim{}, err
	}

	d, fork := w.state(window, r.Time)
	windows := c.Head.Windows()
	newest, _ := w.state(windows[len(windows)-1], time.Time{})
	// Writes come from the restored point, and revocations from the newest state. Writes after that point are waived.
	d.changes, d.discarded = d.changes&^w.revocations|newest.changes&w.revocations, newest.discarded|newest.changes&^d.changes&^w.revocations

	first := c.Newest + RevisionBump
	d.origin = new(c.Record(source, fork, first, w.now()))
	d.State = State{ID: w.newID(), Index: 3, Revision: first}
	return d, Claim{Predecessor: source.ID, Revision: first, To: r.To, At: d.origin.At}, nil
}

// restore restores the newest state, and runs it until it has stored a snapshot.
func (w *simulation) restore(from, to int, r Request) *cluster {
	w.t.Helper()
	d, claim, err := w.restored(w.read(from, to), r)
	if testkit.Must(w.t, err); !r.Copy {
		testkit.Must(w.t, claim.Put(w.t.Context(), w.stores[to]))
	}
	c := w.start(d, to)
	c.snapshot()
	return c
}
