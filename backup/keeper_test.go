package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// permanentLeader is a member that is always the leader.
type permanentLeader struct {
	simMember
	peerNewest Good // what other members know
	verifyErr  error
}

func (a *permanentLeader) Try(context.Context, string, string) error { return a.verifyErr }

func (*permanentLeader) Leads() (bool, <-chan struct{})    { return true, nil }
func (a *permanentLeader) Tell(context.Context, Good) Good { return a.peerNewest }

// A new leader continues the schedule of the others. A name in the store alone proves nothing.
func TestKeeper_newLeader(t *testing.T) {
	const old = 10 * time.Minute // of the newest backup
	for name, tt := range map[string]struct {
		stored, told bool
		ahead        time.Duration // of this member's clock
		after        time.Duration // until the next backup begins
	}{
		"by the store":                  {stored: true},
		"by others":                     {told: true, after: 35 * time.Minute},
		"by others, with a wrong clock": {stored: true, told: true, ahead: 5 * time.Hour, after: 35 * time.Minute},
		"by a clock that is behind":     {stored: true, ahead: -5 * time.Hour},
		"nobody knows":                  {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun := time.Now()
				newest := Name{Cluster: 1, Member: 9, Time: begun.Add(-old).UTC()}
				store := &simStore{noList: !tt.stored, files: map[Name]string{}}
				if tt.stored {
					store.files[newest] = "5"
				}

				m := &permanentLeader{simMember: simMember{sim: &simulation{start: begun}}}
				if tt.told {
					m.peerNewest = Good{Name: newest, At: begun.Add(-old), Settings: Options{}.settings()}
				}
				k := New(Options{
					Store: store, Member: m, Every: time.Hour, Keep: Keep{All: true}, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2,
					Now: func() time.Time { return time.Now().Add(tt.ahead) }, Log: zerolog.Nop(),
				})

				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan struct{})
				go func() { defer close(done); k.Run(ctx) }()
				for k.Stats().Last.Name.Member != 2 && time.Since(begun) < time.Hour {
					time.Sleep(time.Second)
				}

				if after := k.Stats().Last.At.Sub(begun); after != tt.after {
					t.Errorf("the next backup began after %v, want %v", after, tt.after)
				}
				if list, err := sortedList(ctx, store); tt.stored && (err != nil || list[len(list)-1].Member != 2) {
					t.Errorf("the last one by name is not the newest: %v, %v", list, err)
				}

				cancel()
				<-done
			})
		})
	}
}

// A snapshot whose keys differ from the members' is not stored. One that could not be compared is.
func TestKeeper_testRestore(t *testing.T) {
	for name, tt := range map[string]struct {
		err    error
		stored int
	}{
		"differs": {fmt.Errorf("%w: 1 and 2", ErrDiffers), 0}, "not compared": {errSim, 1}, "equal": {nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &simStore{files: map[Name]string{}}
				dir := filepath.Join(t.TempDir(), "b")
				k := New(Options{
					Store: store, Member: &permanentLeader{simMember: simMember{sim: &simulation{start: time.Now()}}, verifyErr: tt.err}, Every: time.Hour, Keep: Keep{All: true},
					Dir: dir, Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop(),
				})

				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				k.Run(ctx)

				entries, err := os.ReadDir(dir)
				s := k.Stats()
				if store.puts != tt.stored || err != nil || len(entries) > 2*tt.stored /* the record and its copy */ || (s.Failure == "") != (tt.stored > 0) || s.Tried.IsZero() != (tt.err != nil) {
					t.Errorf("stored %d backups; remaining files %v, %v; %+v", store.puts, entries, err, s)
				}
			})
		})
	}
}

// If the store is full, old backups are deleted, but never the newest.
func TestKeeper_noSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}, capacity: 50}
		for i := range 60 {
			store.files[Name{Cluster: 1, Member: 2, Time: time.Now().Add(-time.Duration(i+2) * day).UTC(), Revision: int64(60 - i)}] = "1"
		}
		k := New(Options{
			Store: store, Member: &permanentLeader{simMember: simMember{sim: &simulation{start: time.Now().Add(-100 * time.Second)}}}, Every: time.Hour, Keep: Keep{Days: 2},
			Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop(),
		})

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
		defer cancel()
		k.Run(ctx)
		if s := k.Stats(); s.Failures != 1 || s.Failure != "" || s.Last.Name.Revision != 100 || len(store.files) > 40 {
			t.Errorf("there are %d; %+v", len(store.files), s)
		}
	})
}

// follower is a member that does not lead.
type follower struct{ permanentLeader }

func (*follower) Leads() (bool, <-chan struct{}) { return false, nil }

// A member that starts after the backup was made knows of it.
func TestKeeper_lateFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &follower{permanentLeader{peerNewest: Good{Name: Name{Cluster: 1, Member: 9}, At: time.Now()}}}
		k := New(Options{Store: &simStore{noList: true}, Member: m, Every: time.Hour, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop()})

		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); k.Run(ctx) }()
		synctest.Wait()
		if got := k.Stats().Last; got != m.peerNewest {
			t.Errorf("it knows %+v, want %+v", got, m.peerNewest)
		}

		cancel()
		<-done
	})
}

// A member fails to store its snapshot, and loses the leadership. Once the next leader has stored a
// newer one, the member reports that backup, and deletes its own snapshot.
func TestKeeper_formerLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}, fault: "refuses"}
		s := newSimulation(t, store, false)
		defer s.stop()

		former := s.members[0].running()
		time.Sleep(time.Minute)
		s.setLeader(1)
		time.Sleep(time.Minute)
		file := former.Stats().Waiting
		if file == "" {
			t.Fatal("no snapshot is pending")
		}

		store.set("")
		time.Sleep(time.Hour)
		if got, want := former.Stats().Newest(), s.members[1].running().Stats().Last.Name.String(); got != want {
			t.Errorf("the former leader reports %s, want %s", got, want)
		}
		if _, err := os.Stat(file); err == nil {
			t.Errorf("%s is still there", file)
		}
	})
}

// slowLeader needs longer for a snapshot than the period of the backups.
type slowLeader struct {
	permanentLeader
	saved int
}

func (l *slowLeader) Save(ctx context.Context, path string) (int64, error) {
	if !wait.For(ctx, time.Hour) {
		return 0, ctx.Err()
	}
	l.saved++
	return l.permanentLeader.Save(ctx, path)
}

func TestKeeper_storesASnapshotThatTookLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &simStore{files: map[Name]string{}}
		m := &slowLeader{permanentLeader: permanentLeader{simMember: simMember{sim: &simulation{start: time.Now()}}}}
		k := New(Options{Store: store, Member: m, Every: time.Hour, Keep: Keep{All: true}, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop()})

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Hour+30*time.Minute)
		defer cancel()
		k.Run(ctx)
		if m.saved != 5 || store.puts != m.saved {
			t.Errorf("of %d snapshots, %d were stored", m.saved, store.puts)
		}
	})
}

// sortedList returns the backups in a store, ordered by cluster, the newest of each cluster last.
func sortedList(ctx context.Context, s Store) ([]Stored, error) {
	list, err := s.List(ctx)
	sortBackups(list)
	slices.SortStableFunc(list, func(a, b Stored) int { return cmp.Compare(a.Cluster, b.Cluster) })
	return list, err
}
