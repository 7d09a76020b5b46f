package branch

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// Versions up to 0.3.0 stored no records, so their branches are inferred from names and claims.
func TestChoose_withoutRecords(t *testing.T) {
	a := strings.Repeat("a", 32)
	b := strings.Repeat("b", 32)
	c := strings.Repeat("c", 32)
	snapshots := map[rune]backup.Name{
		'a': {Time: at(10), Revision: 50, Incarnation: a},
		'b': {Time: at(20), Revision: 50 + RevisionBump, Incarnation: b},
		'A': {Time: at(25), Revision: 60, Incarnation: a}, // after the restore
		'<': {Time: at(26), Revision: 52, Incarnation: a}, // after a rollback
		'c': {Time: at(30), Revision: 3, Incarnation: c},  // created again, empty
		'0': {Time: at(5), Revision: 40},                  // below feature level 5
		'u': {Time: at(8), Revision: 45, Incarnation: a, Upgraded: true},
	}

	for name, tc := range map[string]struct {
		store   string // snapshots, and the items below
		request Request
		want    string // the source, or a part of the error
		newest  int64
	}{
		"empty store":               {"", Request{}, "no backups found in /from and /to", 0},
		"one":                       {"a", Request{}, a, 50},
		"no incarnation":            {"0", Request{}, "0000000000000000", 40},
		"upgraded":                  {"0ua", Request{}, a, 50},
		"successor":                 {"abr", Request{}, b, 50 + RevisionBump},
		"successor, named":          {"abr", Request{Selector: b}, b, 50 + RevisionBump},
		"unrelated":                 {"ac", Request{}, "--restore-incarnation " + c, 0},
		"unrelated, named":          {"ac", Request{Selector: a}, a, 50},
		"unknown name":              {"a", Request{Selector: b}, "has no backups in", 0},
		"leftover name":             {"abr", Request{Selector: a}, "out of date", 0},
		"leftover name, no backup":  {"ar", Request{Selector: a}, "out of date", 0},
		"leftover name, recovered":  {"ab", Request{Selector: a}, "out of date", 0},
		"leftover name, stale":      {"abrs", Request{Selector: a}, "out of date", 0},
		"leftover time":             {"abr", Request{To: "10:42", Time: at(20)}, "left over", 0},
		"leftover time, replaced":   {"aber", Request{To: "10:30", Time: at(20)}, "left over", 0},
		"leftover time, reordered":  {"abre", Request{To: "10:42", Time: at(20)}, "left over", 0},
		"leftover time, a deleted":  {"br", Request{To: "10:42", Time: at(20)}, "left over", 0},
		"time of the parent":        {"abr", Request{To: "other", Time: at(10)}, a, 50 + RevisionBump},
		"time before all":           {"abr", Request{To: "other", Time: at(1)}, "first restorable point is 2023-11-14T22:13:30Z", 0},
		"time of another":           {"abrA", Request{Selector: b, To: "other", Time: at(25)}, "pass --restore-incarnation " + a + ".", 0},
		"new time":                  {"abr", Request{To: "other", Time: at(20)}, b, 50 + RevisionBump},
		"successor without backups": {"acr", Request{}, "recorded in /from, which has no snapshot of it", 0},
		"successor not listed":      {"abrs", Request{}, "the newest cluster has no backups", 0},
		"successor elsewhere":       {"ad", Request{}, "recorded in /to", 0},
		"drill":                     {"ad", Request{}, "pass --restore-copy", 0},
		"drill, declared":           {"ad", Request{Copy: true}, a, 50 + RevisionBump},
		"kept running":              {"abrA", Request{}, "has backups that its successor lacks", 0},
		"kept shipping":             {"abrS", Request{}, "has backups that its successor lacks", 0},
		"kept running, successor":   {"abrA", Request{Selector: b}, b, 50 + RevisionBump},
		"kept running, leftover":    {"abrA", Request{Selector: a}, "--restore-incarnation " + a + ".", 0},
		"deliberately":              {"abr", Request{Selector: a, Manual: true}, a, 50 + RevisionBump},
		"rolled back":               {"aA<", Request{}, "began with a rollback of " + a, 0},
		"rolled back, segments":     {"aS<", Request{}, "began with a rollback of " + a, 0},
		"damaged claim":             {"abx", Request{}, "conclave-" + a + ".successor in /from is damaged, so delete it", 0},
		"damaged claim, named":      {"abx", Request{Selector: b}, b, 50 + RevisionBump},
		"damaged claim, leftover":   {"ax", Request{Selector: a}, "out of date", 0},
		"damaged claim, replaced":   {"abxr", Request{}, b, 50 + RevisionBump},
	} {
		t.Run(name, func(t *testing.T) {
			m, from := newStore("/from")
			_, to := newStore("/to")
			claim := Claim{Predecessor: a, Revision: 50 + RevisionBump, To: "10:42", At: at(15)}
			for _, item := range tc.store {
				switch item {
				case 'r': // the claim of a restore, in the source store
					testkit.Must(t, claim.Put(t.Context(), from))
				case 'd': // the claim of a drill, in the destination store
					testkit.Must(t, claim.Put(t.Context(), to))
				case 'e': // an earlier restore, to another time
					testkit.Must(t, Claim{Predecessor: a, Revision: claim.Revision - 1, To: "10:30"}.Put(t.Context(), from))
				case 'x': // a damaged claim
					m.objects[claimName(a)] = nil
				case 'S': // a segment that a shipped after the restore
					m.objects[segment.Name{Incarnation: a, First: 1, Last: 2, Revision: 55, From: at(16), To: at(16)}.String()] = nil
				case 's': // a stale listing, without b and the claims
					m.hidden = []string{b, claimSuffix}
				default:
					m.objects[snapshots[item].String()] = nil
				}
			}

			tree, err := Read(t.Context(), from, to)
			testkit.Must(t, err)
			source := &Branch{}
			choice, err := tree.Choose(tc.request)
			if err == nil {
				source, _, err = choice.Window(segment.Target{Time: tc.request.Time})
			}

			wrongError := tc.newest == 0 && (err == nil || !strings.Contains(err.Error(), tc.want))
			wrongChoice := tc.newest != 0 && (err != nil || source.ID != tc.want || choice.Newest != tc.newest)
			if wrongError || wrongChoice {
				t.Errorf("chose %q above revision %d, %v; want %q", source.ID, choice.Newest, err, tc.want)
			}
		})
	}
}

// A host that started before it was configured has backed up a cluster of its own.
func TestChoose_strayCluster(t *testing.T) {
	for name, tc := range map[string]struct {
		store                             int // of the stray cluster, and the source of the restore
		written, latest, remembered, asks bool
	}{
		"empty":                {},
		"with a key":           {written: true, asks: true},
		"with the last backup": {latest: true, asks: true},
		"in the host record":   {remembered: true, asks: true},
		"alone in the source":  {store: 1, asks: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSimulation(t, true)
			c := w.newCluster(0)
			c.change(false)

			stray := w.start(diskState{State: State{ID: w.newID(), Index: 3, Revision: 1}, cluster: 2}, tc.store)
			if stray.snapshot(); tc.written {
				stray.change(false)
			}
			if !tc.latest {
				c.change(false)
			}

			r := Request{Former: &Former{Incarnation: c.ID}}
			if tc.remembered {
				r.Former.Incarnation = stray.ID
			}
			tree := w.read(tc.store, 0)
			if choice, err := tree.Choose(Request{Selector: stray.ID}); err != nil || choice.Head.ID != stray.ID {
				t.Errorf("the stray cluster cannot be selected: %v", err)
			}

			choice, err := tree.Choose(r)
			if tc.asks {
				if err == nil || !strings.Contains(err.Error(), stray.ID) || !strings.Contains(err.Error(), c.ID) {
					t.Errorf("a restore does not offer both: %v", err)
				}
				return
			}
			if err != nil || choice.Head.ID != c.ID {
				t.Fatalf("a restore chooses %q: %v", choice.Selector, err)
			}

			next := w.restore(0, 0, r)
			if choice, err := w.read(0, 0).Choose(Request{}); err != nil || choice.Head.ID != next.ID {
				t.Errorf("a second restore chooses %q: %v", choice.Selector, err)
			}
		})
	}
}

// A copy in the original's store would hide a restore that was meant to replace the original.
func TestChoose_copyNeedsItsOwnStore(t *testing.T) {
	w := newSimulation(t, true)
	w.newCluster(0)
	if _, err := w.read(0, 0).Choose(Request{Copy: true}); err == nil || !strings.Contains(err.Error(), "/store0 has backups of the original") {
		t.Error(err)
	}
}

// The nightly copies continue each other, also in their revisions, and none continues the original.
func TestChoose_nightlyCopies(t *testing.T) {
	w := newSimulation(t, true)
	original := w.newCluster(0)
	previous := int64(0)

	for range 3 {
		original.change(false)
		c := w.restore(0, staging, Request{Copy: true})
		c.change(false)
		c.tick()
		own, err := w.read(staging, staging).Choose(Request{})
		if err != nil || own.Head.ID != c.ID || c.Revision <= previous+1 || c.finding.Conflict != "" {
			t.Fatalf("%v; revision %d after %d; %+v", err, c.Revision, previous, c.finding)
		}
		previous = c.Revision
	}

	tree := w.read(0, staging)
	if _, err := tree.Choose(Request{}); err == nil || tree.Selector(tree.Find(original.ID)) != original.ID {
		t.Errorf("a copy counts as a successor: %v", err)
	}
}

func TestClaim_lockedBucket(t *testing.T) {
	m, s := newStore("/locked")
	m.locked = true
	for revision := range int64(2) {
		testkit.Must(t, Claim{Predecessor: "a", Revision: revision}.Put(t.Context(), s))
	}
	if len(m.objects) != 1 {
		t.Errorf("%d objects", len(m.objects))
	}
}

func TestRead_storeIsDown(t *testing.T) {
	w := newSimulation(t, true)
	w.newCluster(0)
	w.memory[1].down = true
	if _, err := Read(t.Context(), w.stores[0], w.stores[1]); err == nil || !strings.Contains(err.Error(), "/store1") {
		t.Error(err)
	}
}
