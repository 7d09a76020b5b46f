package branch

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	sequences = flag.Int("sequences", testkit.Cases(100, 300), "number of sequences of TestModel")
	firstSeed = flag.Uint64("first", 1, "seed of the first sequence")
)

// A sequence is a production cluster and its drills under an operator who forgets flags.
type sequence struct {
	*simulation
	r          *rand.Rand
	production *cluster
	drill      *cluster
	saved      *diskState // a copy of the production cluster's disks
	// from and flags are still in the configuration of the production hosts.
	from  int
	flags Request
	// unambiguous says that nothing has happened that may need a choice.
	unambiguous bool
	log         []string
	counts      map[string]int
}

// staging is the store of the drills. The others are for production.
const staging = 3

func (s *sequence) logf(format string, args ...any) {
	s.log = append(s.log, fmt.Sprintf("%d: ", s.second)+fmt.Sprintf(format, args...))
	s.counts[strings.TrimRight(strings.Fields(format)[0], ":")]++
}

func (s *sequence) fail(format string, args ...any) {
	s.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(s.log, "\n"))
}

// In random sequences of events, a restore gives the newest state in the stores that it was given, or
// refuses with a remedy that gives it. Nothing is lost, and no revocation is undone, without a choice.
func TestModel(t *testing.T) {
	counts := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+uint64(*sequences); seed++ {
		r := rand.New(rand.NewPCG(seed, 0))
		s := &sequence{simulation: newSimulation(t, r.IntN(4) > 0), r: r, unambiguous: true, counts: counts}
		s.logf("seed %d, continuous: %t", seed, s.continuous)
		s.production = s.newCluster(0)
		for range 14 {
			s.step()
		}
		s.disaster()
	}
	t.Log(counts)
	for _, event := range []string{"move", "rollback", "recover", "drill", "restore", "ambiguous", "leftover", "parent", "alive"} {
		if counts[event] == 0 && *sequences >= 100 {
			t.Errorf("no sequence had the event %q", event)
		}
	}
}

// step applies one random event. The thresholds set the relative frequencies.
func (s *sequence) step() {
	c := s.production
	if s.drill != nil && s.r.IntN(3) == 0 {
		s.logf("change: the drill")
		s.drill.change(false)
	}

	switch n := s.r.IntN(16); {
	case n < 5:
		s.logf("change: revocation %t", n < 2)
		c.change(n < 2)
	case n < 6:
		s.logf("snapshot")
		c.snapshot()
	case n < 7:
		s.check(c)
	case n < 9:
		s.logf("save the disks")
		s.saved = new(c.diskState)
		c.change(false)
	case n < 10:
		s.production = s.start(c.diskState, s.r.IntN(staging))
		s.logf("move to store %d", s.production.storeIndex)
		s.production.snapshot()
	case n < 11 && s.saved != nil:
		s.rollBack()
	case n < 12:
		survivor := c.diskState
		if s.saved != nil && s.r.IntN(2) == 0 {
			survivor = *s.saved
			s.unambiguous = false
		}
		s.logf("recover from %s at entry %d", survivor.ID, survivor.Index)
		s.production = s.start(s.recovered(survivor), c.storeIndex)
		s.saved = nil
		s.production.snapshot()
	case n < 14:
		s.runDrill()
	default:
		s.disaster()
	}
}

// rollBack returns to the saved disks. The store may be down until the clients have written beyond its
// end. If the store has never had the branch, only the low revision of the next snapshot shows the rollback.
func (s *sequence) rollBack() {
	to := s.production.storeIndex
	s.production = s.start(*s.saved, to)
	s.unambiguous = false
	s.logf("rollback to %s at entry %d", s.saved.ID, s.saved.Index)

	if s.memory[to].down = s.r.IntN(2) == 0 && s.read(to, to).Find(s.saved.ID) != nil; s.memory[to].down {
		if _, err := s.production.examine(); err == nil {
			s.fail("a store that is down was examined")
		}
		s.production.change(false)
		s.production.change(false)
		s.memory[to].down = false
	}
	s.production.snapshot()
}

// check lets a minute pass. A restore from the cluster's store must then choose it, unless it has warned.
func (s *sequence) check(c *cluster) {
	last := c.last
	if c.tick(); c.last != last {
		s.logf("alive")
	}
	s.logf("minute: %+v", c.finding)
	choice, err := s.read(c.storeIndex, c.storeIndex).Choose(Request{})
	switch {
	case err == nil && choice.Head.Snapshots[len(choice.Head.Snapshots)-1].Name != c.last:
		s.fail("a restore chooses %s beside the running %s", choice.Head.ID, c.ID)
	case err == nil && c.finding.Conflict != "":
		s.fail("a conflict, although a restore chooses the cluster")
	case err != nil && c.finding == Finding{}:
		s.fail("no warning, although a restore fails: %v", err)
	}
}

// runDrill restores the production backups into a second cluster. The operator sometimes forgets to declare it a
// copy, and may then even use the production store as its destination.
func (s *sequence) runDrill() {
	from := s.production.storeIndex
	to := staging
	r := Request{Copy: s.r.IntN(3) > 0}
	if !r.Copy && s.r.IntN(3) == 0 {
		to = from
	}

	s.unambiguous = s.unambiguous && r.Copy
	s.logf("drill from store %d to %d, copy: %t", from, to, r.Copy)
	if _, err := s.read(from, from).Choose(Request{}); r.Copy && err == nil {
		if _, err := s.read(from, to).Choose(r); err != nil {
			s.fail("a declared copy is refused: %v", err)
		}
	}

	s.drill = s.restoreAs(from, to, &r)
	if s.r.IntN(2) == 0 {
		s.check(s.production)
	}
}

// disaster destroys the production cluster, and restores it.
func (s *sequence) disaster() {
	to := s.production.storeIndex
	if s.r.IntN(3) == 0 {
		s.from = to
	}
	if s.r.IntN(5) == 0 {
		s.from, to = to, s.r.IntN(staging)
	}

	if s.r.IntN(2) == 0 {
		s.flags = Request{}
	}
	if s.continuous && s.r.IntN(4) == 0 {
		s.flags.Time = at(s.r.IntN(s.second))
		s.flags.To = fmt.Sprint(s.flags.Time, " at ", s.second)
	}

	s.logf("restore from store %d to %d with %+v", s.from, to, s.flags)
	s.production = s.restoreAs(s.from, to, &s.flags)
	s.saved = nil

	if s.r.IntN(6) == 0 { // the next one is lost before its first backup
		_, claim, err := s.restored(s.read(to, to), Request{})
		if err == nil {
			testkit.Must(s.t, claim.Put(s.t.Context(), s.stores[to]))
			s.logf("restore that never stores a backup")
			s.unambiguous = false
			s.from = to
			s.production = s.restoreAs(to, to, &s.flags)
		}
	}
}

// stored returns the facts in some stores, those that their clusters had given up, and the latest backup.
func (s *sequence) stored(stores ...int) (present, waived changeSet, latest diskState) {
	var latestPoint segment.Point
	for _, i := range stores {
		c, err := segment.List(s.t.Context(), s.stores[i])
		testkit.Must(s.t, err)
		for name := range s.memory[i].objects {
			present = present | s.content[name].changes
			waived = waived | s.content[name].discarded
		}
		if d, p := s.state(segment.Window{Bases: c.Snapshots, Segments: c.Segments}, Request{}.Time); p.Time.After(latestPoint.Time) {
			latest = d
			latestPoint = p
		}
	}
	if !s.continuous { // the operator has to decide about the revocations
		present &^= s.revocations
	}
	return present, waived, latest
}

// restoreAs restores with some flags, follows the advice of each refusal, and checks the result.
func (s *sequence) restoreAs(from, to int, r *Request) *cluster {
	tree := s.read(from, to)
	operatorChose := false
	present, waived, latest := s.stored(from, to)
	if r.Copy {
		present, waived, latest = s.stored(from)
	}

	d, claim, err := s.restored(tree, *r)
	for attempt := 0; err != nil; attempt++ {
		ambiguous, ok := errors.AsType[*AmbiguousError](err)
		switch {
		case attempt > 3:
			s.fail("a dead end: %v", err)
		case r.To != "" && (strings.Contains(err.Error(), "left over") || errors.Is(err, segment.ErrOutside)):
			s.logf("leftover or unknown time: %v", err)
			r.To = ""
			r.Time = Request{}.Time
		case !ok:
			s.fail("no remedy: %v", err)
		case r.Selector != "":
			s.logf("leftover selector")
			r.Selector = ""
		case s.unambiguous:
			s.fail("an ordinary chain needs a flag: %v", err)
		default:
			s.logf("ambiguous: %v", err)
			if !slices.ContainsFunc(ambiguous.Selectors, func(selector string) bool {
				d, _, err := s.restored(tree, Request{Selector: selector, Copy: r.Copy})
				return err == nil && latest.changes&^d.changes == 0
			}) {
				s.fail("no candidate has the latest backup, of %s", latest.ID)
			}
			r.Selector = ambiguous.Selectors[s.r.IntN(len(ambiguous.Selectors))]
			operatorChose = true
		}
		d, claim, err = s.restored(tree, *r)
	}

	if operatorChose {
		d.discarded |= present | waived
	} else if lost := present &^ (d.changes | d.discarded); lost != 0 {
		s.fail("the restore of %s silently loses %b, of which %b are revocations", claim.Predecessor, lost, lost&s.revocations)
	}
	if head, _ := tree.Choose(*r); head.Head.ID != claim.Predecessor {
		s.logf("parent has the time")
	}

	if !r.Copy {
		testkit.Must(s.t, claim.Put(s.t.Context(), s.stores[to]))
	}

	s.logf("new cluster %s from %s with %+v", d.ID, claim.Predecessor, *r)
	c := s.start(d, to)
	c.snapshot()
	return c
}
