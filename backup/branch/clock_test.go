package branch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func hour(n int) time.Time { return at(n * 3600) }

// combined returns a listing of a directory with the snapshots of several members, each written as "m1@8=r5":
// member 1, dated hour 8, revision 5.
func combined(t *testing.T, snapshots string, listedAt int) Listing {
	l := Listing{Store: Store{Name: "/all", perMember: true}, At: hour(listedAt)}
	for text := range strings.FieldsSeq(snapshots) {
		name := backup.Name{Cluster: 1, Incarnation: strings.Repeat("a", 32)}
		dated := 0
		_, err := fmt.Sscanf(text, "m%d@%d=r%d", &name.Member, &dated, &name.Revision)
		testkit.Must(t, err)
		name.Time = hour(dated)
		l.Snapshots = append(l.Snapshots, backup.Stored{Name: name})
	}
	return l
}

// restoredRevision returns the revision that a restore without flags chooses, or 0 if Choose fails.
func restoredRevision(t *testing.T, l Listing) int64 {
	choice, err := New(l).Choose(Request{})
	if err != nil {
		return 0
	}
	_, w, err := choice.Window(segment.Target{})
	testkit.Must(t, err)
	return w.Last.Revision
}

func TestChoose_wrongClock(t *testing.T) {
	for name, tc := range map[string]struct {
		snapshots string
		now       int
		want      int64
	}{
		"dated in the future":         {"m1@0=r1 m1@1=r4 m2@8=r2 m2@9=r3", 2, 4},
		"in the future, and newest":   {"m1@1=r4 m2@8=r2 m2@9=r5", 2, 5},
		"ahead long ago":              {"m1@1=r4 m2@8=r2 m1@9=r6 m2@10=r7", 99, 7},
		"behind long ago":             {"m2@0=r5 m1@1=r4 m2@3=r6", 99, 6},
		"always ahead":                {"m1@2=r2 m2@3=r1 m1@4=r4 m2@5=r3 m1@6=r6 m2@7=r5", 6, 6},
		"no evidence":                 {"m1@1=r4 m2@8=r2", 99, 0},
		"this host's clock is behind": {"m1@1=r4 m2@8=r2", 0, 0},
		"rolled back":                 {"m1@1=r4 m2@2=r2 m1@3=r3", 99, 0},
		"rolled back, and overtaken":  {"m2@0=r3 m1@1=r4 m2@2=r2 m1@3=r9", 99, 0},
		"rolled back, and ahead":      {"m1@1=r4 m1@8=r2", 2, 0},
	} {
		l := combined(t, tc.snapshots, tc.now)
		if got := restoredRevision(t, l); got != tc.want {
			t.Errorf("%s: revision %d, want %d", name, got, tc.want)
		}

		l.Store.perMember = false
		if got := restoredRevision(t, l); got != 0 {
			t.Errorf("%s: in a shared store, a restore chooses revision %d without asking", name, got)
		}
	}
}

// The branches stay as a restore saw them, so that its cluster supersedes all of them later too.
func TestChoose_wrongClockBeforeRestore(t *testing.T) {
	for name, tc := range map[string]struct {
		snapshots string
		now       int
		joined    bool
	}{
		"the date has passed since": {"m1@1=r4 m2@8=r2", 2, true},
		"an older version asked":    {"m1@1=r4 m2@8=r2 m1@9=r6", 10, false},
	} {
		l := combined(t, tc.snapshots, tc.now)
		l.Store.perMember = tc.joined
		choice, err := New(l).Choose(Request{Selector: l.Snapshots[0].Incarnation, Manual: true})
		testkit.Must(t, err)
		record := choice.Record(choice.Head, segment.Point{}, RevisionBump, l.At)
		record.ID = strings.Repeat("b", 32)

		l = combined(t, tc.snapshots, 99)
		first := backup.Name{Cluster: 1, Incarnation: record.ID, Revision: RevisionBump, Time: record.At}
		l.Records = []Record{record}
		l.Snapshots = append(l.Snapshots, backup.Stored{Name: first})
		if got := restoredRevision(t, l); got != RevisionBump {
			t.Errorf("%s: revision %d", name, got)
		}
	}
}

func TestStoreOf_perMember(t *testing.T) {
	for location, want := range map[string]bool{"all": true, "/all": true, "file:///all": true, "file:///all?shared=true": false} {
		found, _, err := backup.Find(location, "")
		testkit.Must(t, err)
		if s, err := StoreOf(found, location); err != nil || s.perMember != want {
			t.Errorf("%s: %+v, %v", location, s, err)
		}
	}
}

func TestTracker_notesFutureBackups(t *testing.T) {
	w := newSimulation(t, false)
	w.stores[0].Own = true
	c := w.newCluster(0)
	if c.finding != (Finding{}) {
		t.Errorf("with a correct clock: %+v", c.finding)
	}
	w.second -= 8 * 3600
	if wantConflict(t, c); !strings.Contains(c.finding.Note, "dated in the future") {
		t.Errorf("after the clock was set back: %+v", c.finding)
	}
}
