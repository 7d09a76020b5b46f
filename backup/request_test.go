package backup

import (
	"context"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// continuousLeader is a member with continuous backup.
type continuousLeader struct {
	permanentLeader
	index, min atomic.Uint64
	raised     chan struct{}
	bases      func() ([]Name, error)
}

func (s *continuousLeader) FirstBases(context.Context) ([]Name, error) { return s.bases() }

// Retention keeps the first snapshot after a gap, because it is a base for restoring the segments that follow.
// If those snapshots cannot be determined, nothing is deleted.
func TestKeeper_keepsFirstBases(t *testing.T) {
	const incarnation = "0123456789abcdef0123456789abcdef"
	for name, tc := range map[string]struct {
		err  error
		want []uint64
	}{
		"known":   {nil, []uint64{2, 4, 5, 6}},
		"unknown": {context.DeadlineExceeded, []uint64{1, 2, 3, 4, 5, 6}},
	} {
		now := time.Date(2030, 1, 5, 12, 0, 0, 0, time.UTC)
		store := &simStore{files: map[Name]string{}}
		var names []Name
		for i, age := range []int{76, 75, 74, 73, 2, 1} {
			names = append(names, Name{Cluster: 1, Member: 2, Incarnation: incarnation, Time: now.Add(-time.Duration(age) * time.Hour), Revision: 1, Index: uint64(i + 1)})
			store.files[names[i]] = "db"
		}

		m := &continuousLeader{bases: func() ([]Name, error) { return names[1:2], tc.err }}
		k := New(Options{
			Store: store, Member: m, Continuous: m, Every: day, Keep: Keep{Days: 7}, Cluster: 1, ID: 2,
			Now: func() time.Time { return now }, Log: zerolog.Nop(), Incarnation: func() string { return incarnation },
		})
		k.prune(t.Context(), names[5])

		var kept []uint64
		for name := range store.files {
			kept = append(kept, name.Index)
		}
		if slices.Sort(kept); !slices.Equal(kept, tc.want) {
			t.Errorf("%s: kept %v, want %v", name, kept, tc.want)
		}
	}
}

func (*continuousLeader) Continues(context.Context) bool        { return true }
func (s *continuousLeader) IndexOf(string) (uint64, error)      { return s.index.Load(), nil }
func (s *continuousLeader) MinIndex() (uint64, <-chan struct{}) { return s.min.Load(), s.raised }

func TestKeeper_onRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}}
		m := &continuousLeader{permanentLeader: permanentLeader{simMember: simMember{sim: &simulation{start: time.Now()}}}, raised: make(chan struct{})}
		m.index.Store(5)
		k := New(Options{
			Store: store, Member: m, Continuous: m, Every: time.Hour, Keep: Keep{All: true}, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2,
			Now: time.Now, Log: zerolog.Nop(), Incarnation: func() string { return "0123456789abcdef0123456789abcdef" },
		})

		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); k.Run(ctx) }()
		time.Sleep(5 * time.Minute)

		requested := time.Now()
		if g, err := k.Take(ctx); err != nil || !g.At.Equal(requested) || g.Name.Index != 5 {
			t.Errorf("Take returned %+v, %v", g, err)
		}

		m.index.Store(9)
		m.min.Store(8)
		m.raised <- struct{}{}
		time.Sleep(5 * time.Minute)
		if last := k.Stats().Last.Name; last.Index != 9 {
			t.Errorf("the newest backup after a gap is %s", last)
		}

		cancel()
		<-done
		if store.puts != 3 {
			t.Errorf("%d backups were stored, want 3", store.puts)
		}
	})
}

// adoptedLeader is a leader that reports a fixed adoption time.
type adoptedLeader struct {
	permanentLeader
	at time.Time
}

func (a *adoptedLeader) AdoptedAt() time.Time { return a.at }

func TestKeeper_dueAfterAdoption(t *testing.T) {
	now := time.Now()
	last := now.Add(-10 * time.Minute)
	for name, tc := range map[string]struct {
		at  time.Time
		due bool
	}{
		"never":                {},
		"before the backup":    {at: last.Add(-time.Second)},
		"after the backup":     {at: last.Add(time.Second), due: true},
		"this clock is behind": {at: now.Add(time.Hour)},
	} {
		k := New(Options{Member: &adoptedLeader{at: tc.at}, Every: day, Cluster: 1, Now: time.Now})
		k.Heard(Good{Name: Name{Cluster: 1, Member: 9, Time: last}, At: last, Settings: k.settings})
		if remaining := k.untilDue(); (remaining == 0) != tc.due {
			t.Errorf("%s: due in %v", name, remaining)
		}
	}
}
