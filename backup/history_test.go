package backup

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

var incarnationA, incarnationB = strings.Repeat("a", 32), strings.Repeat("b", 32)

func TestHistories_boundaries(t *testing.T) {
	old := func(revision int64) Name { return Name{Revision: revision} }
	a := func(revision int64) Name { return Name{Revision: revision, Incarnation: incarnationA} }
	b := func(revision int64) Name { return Name{Revision: revision, Incarnation: incarnationB} }
	upgraded := func(revision int64) Name { return Name{Revision: revision, Incarnation: incarnationA, Upgraded: true} }

	for name, tt := range map[string]struct {
		names []Name
		apart time.Duration
		want  string
	}{
		"one cluster":                     {[]Name{a(1), a(1), a(9)}, time.Hour, "[[1 1 9]]"},
		"restored":                        {[]Name{a(1), a(9), b(9)}, time.Hour, "[[1 9] [9]]"},
		"two at once":                     {[]Name{a(5), b(6), a(7), b(8)}, time.Hour, "[[5 7] [6 8]]"},
		"another cluster ID":              {[]Name{old(5), {Cluster: 2, Revision: 6}}, time.Hour, "[[5] [6]]"},
		"rolled back":                     {[]Name{a(5), a(9), a(7)}, time.Hour, "[[5 9] [7]]"},
		"emptied, and overtook":           {[]Name{old(6), old(1), old(50)}, time.Hour, "[[6] [1 50]]"},
		"emptied, with another leader":    {[]Name{old(6), {Member: 2, Revision: 1}}, time.Second, "[[6] [1]]"},
		"two members at the same moment":  {[]Name{a(100), {Member: 2, Revision: 99, Incarnation: incarnationA}}, time.Second, "[[100 99]]"},
		"upgraded":                        {[]Name{old(5), upgraded(5), upgraded(8)}, time.Hour, "[[5 5 8]]"},
		"emptied, then upgraded":          {[]Name{old(6), old(1), upgraded(9)}, time.Hour, "[[6] [1 9]]"},
		"replaced by a newer version":     {[]Name{old(5), a(9)}, time.Hour, "[[5] [9]]"},
		"upgraded, replaced by the older": {[]Name{old(5), upgraded(6), old(7)}, time.Hour, "[[5 6] [7]]"},
	} {
		var list []Stored
		for i, n := range tt.names {
			n.Time = sample.Time.Add(time.Duration(i) * tt.apart)
			if parsed, ok := ParseName(n.String()); !ok || parsed != n {
				t.Errorf("%s is parsed as %+v", n, parsed)
			}
			list = append(list, Stored{Name: n})
		}
		slices.Reverse(list)

		var got [][]int64
		for _, h := range Histories(list) {
			var revisions []int64
			for _, b := range h {
				revisions = append(revisions, b.Revision)
			}
			got = append(got, revisions)
		}
		if fmt.Sprint(got) != tt.want {
			t.Errorf("%s: got %v, want %s", name, got, tt.want)
		}
	}
}

// Below feature level 5 a member of version 0.2.0 must be able to read every name.
func TestName_withoutIncarnation(t *testing.T) {
	if got, want := sample.String(), "conclave-0000000000000001-20260102T030405Z-r7-0000000000000002.db"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// soleLeader returns the options of a new single-member cluster, whose revision starts at 0.
func soleLeader(t *testing.T, store Store, incarnation string) Options {
	return Options{
		Store: store, Member: &permanentLeader{simMember: simMember{sim: &simulation{start: time.Now()}}}, Every: 12 * time.Hour, Keep: Keep{Days: 1},
		Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop(), Incarnation: func() string { return incarnation },
	}
}

// runFor runs one process of a member.
func runFor(t *testing.T, o Options, d time.Duration) Stats {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	k := New(o)
	k.Run(ctx)
	return k.Stats()
}

// A cluster that starts again from scratch overtakes the revision of its predecessor and applies
// retention for days. It deletes none of the predecessor's backups, and keeps reporting them.
func TestKeeper_otherHistoryIsKept(t *testing.T) {
	t.Parallel()
	for name, ids := range map[string][2]string{
		"new incarnation": {incarnationA, incarnationB}, "no incarnations": {"", ""}, "only the new one has one": {"", incarnationB},
		"only the old one has one": {incarnationA, ""}, "rolled back": {incarnationA, incarnationA},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				store := &simStore{files: map[Name]string{}}
				if s := runFor(t, soleLeader(t, store, ids[0]), 20*time.Hour); s.Conflict != "" || s.Others != "" {
					t.Errorf("a single cluster reports %+v", s)
				}

				before := maps.Clone(store.files)
				second := soleLeader(t, store, ids[1])
				if s := runFor(t, second, time.Minute); store.puts != len(before)+1 || s.Conflict == "" {
					t.Errorf("the new cluster stored %d backups at its start, and reports %+v", store.puts-len(before), s)
				}

				s := runFor(t, second, 4*day)
				for name := range before {
					if _, ok := store.files[name]; !ok {
						t.Errorf("%s was deleted", name)
					}
				}
				list, _ := sortedList(t.Context(), store)
				if n := len(Histories(list)); n != 2 || len(list) == store.puts || s.Conflict == "" {
					t.Errorf("%d histories, %d of %d backups are left; %+v", n, len(list), store.puts, s)
				}

				maps.DeleteFunc(store.files, func(n Name, _ string) bool { return before[n] != "" })
				if s := runFor(t, second, time.Minute); s.Conflict != "" || s.Others != "" {
					t.Errorf("after the old backups were moved away: %+v", s)
				}
			})
		})
	}
}

// An upgraded cluster continues its history, so its earlier backups expire. A restored one does not.
func TestKeeper_newIncarnation(t *testing.T) {
	for name, restored := range map[string]bool{"upgraded": false, "restored": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &simStore{files: map[Name]string{}}
				o := soleLeader(t, store, "")
				first := runFor(t, o, time.Hour).Last.Name

				o.Incarnation = func() string { return incarnationA }
				if restored {
					o.Dir = t.TempDir()
				}
				s := runFor(t, o, 4*day)
				if _, kept := store.files[first]; kept != restored || (s.Others != "") != restored || s.Conflict != "" || s.Last.Name.Incarnation != incarnationA {
					t.Errorf("the first backup is kept: %v; %+v", kept, s)
				}
			})
		})
	}
}

// A snapshot that waited on a former leader's disk is not stored after a newer backup.
func TestKeeper_overtakenSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}, fault: "refuses"}
		o := soleLeader(t, store, incarnationA)
		runFor(t, o, time.Minute)

		store.set("")
		store.files[Name{Cluster: 1, Member: 9, Incarnation: incarnationA, Time: time.Now().UTC(), Revision: 50}] = "50"
		if s := runFor(t, o, time.Minute); s.Last.Name.Revision < 50 || s.Others != "" {
			t.Errorf("%+v", s)
		}
	})
}

type isolatedMember struct {
	Member
	since time.Time
}

func (m isolatedMember) IsolatedSince(context.Context) time.Time { return m.since }

// An isolated member dates its backup to the start of its isolation. The other members may have revoked a certificate
// since then, which does not increase the revision.
func TestKeeper_isolatedMemberDatesItsBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := soleLeader(t, &simStore{files: map[Name]string{}}, incarnationA)
		since := time.Now().Add(-time.Hour)
		o.Member = isolatedMember{o.Member, since}
		if name := runFor(t, o, time.Hour).Last.Name; !name.Time.Equal(since) {
			t.Errorf("the backup is %s, want the time %s", name, since)
		}
		// One more backup may follow, for changes made within the same second.
		if name := runFor(t, o, 10*day).Last.Name; name.Time.Sub(since) > time.Second {
			t.Errorf("later backups have advanced to %s", name)
		}
	})
}
