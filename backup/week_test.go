package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// The simulated cluster writes continuously: its revision is the number of seconds since it started,
// so a backup's content shows how much a restore would lose.
type simulation struct {
	t       *testing.T
	start   time.Time
	members []*simMember

	mu      sync.Mutex
	leader  int // -1: none
	since   time.Time
	changed chan struct{}
}

func (s *simulation) revision() int64 { return int64(time.Since(s.start) / time.Second) }

func (s *simulation) setLeader(member int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = member
	s.since = time.Now()
	close(s.changed)
	s.changed = make(chan struct{})
}

// simMember is a member with its disk, which survives the process.
type simMember struct {
	sim   *simulation
	index int // index in sim.members
	dir   string
	skew  time.Duration
	store Store
	own   bool

	mu     sync.Mutex
	keeper *Keeper // nil: the process is down
	stop   func()
}

func (m *simMember) Leads() (bool, <-chan struct{}) {
	m.sim.mu.Lock()
	defer m.sim.mu.Unlock()
	return m.sim.leader == m.index, m.sim.changed
}

func (m *simMember) Save(ctx context.Context, path string) (int64, error) {
	revision := m.sim.revision()
	select {
	case <-time.After(20 * time.Second):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	body := []byte(strconv.FormatInt(revision, 10) + "\n")
	sum := sha256.Sum256(body)
	return revision, os.WriteFile(path, append(body, sum[:]...), 0o600)
}

func (*simMember) Try(context.Context, string, string) error { return nil }

func (*simMember) Stored(Good)                             {}
func (*simMember) Incomplete(string) (bool, error)         { return false, nil }
func (*simMember) IsolatedSince(context.Context) time.Time { return time.Time{} }
func (*simMember) AdoptedAt() time.Time                    { return time.Time{} }

func (m *simMember) Tell(_ context.Context, g Good) (newest Good) {
	for _, peer := range m.sim.members {
		if k := peer.running(); k != nil && peer != m {
			if known := k.Heard(g); known.At.After(newest.At) {
				newest = known
			}
		}
	}
	return newest
}

func (m *simMember) running() *Keeper {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.keeper
}

func (m *simMember) start() {
	o := Options{
		Store: m.store, Own: m.own, Member: m, Every: time.Hour, Keep: Keep{Days: 7, Weeks: 4}, Dir: m.dir, Cluster: 1, ID: uint64(m.index + 1),
		Now: func() time.Time { return time.Now().Add(m.skew) }, Log: zerolog.Nop(),
	}

	ctx, cancel := context.WithCancel(context.Background())
	k := New(o)
	done := make(chan struct{})
	go func() {
		defer close(done)
		k.Run(ctx)
	}()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.keeper, m.stop = k, func() { cancel(); <-done }
}

func (m *simMember) kill() {
	m.mu.Lock()
	stop := m.stop
	m.keeper = nil
	m.mu.Unlock()
	stop()
}

// simStore is an in-memory store with injectable faults.
type simStore struct {
	noList bool

	mu       sync.Mutex
	files    map[Name]string
	fault    string
	puts     int
	capacity int // the maximum number of backups; 0: unlimited
}

var errSim = errors.New("the store is broken")

func (s *simStore) set(fault string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

// injectFault applies the current fault to a call.
func (s *simStore) injectFault(ctx context.Context) error {
	s.mu.Lock()
	fault := s.fault
	s.mu.Unlock()
	switch fault {
	case "refuses":
		return errSim
	case "hangs":
		<-ctx.Done()
		return ctx.Err()
	case "is slow":
		select {
		case <-time.After(100 * time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (s *simStore) List(ctx context.Context) (out []Stored, err error) {
	if s.noList {
		return nil, errNoList
	}
	if err := s.injectFault(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, content := range s.files {
		out = append(out, Stored{Name: name, Size: int64(len(content))})
	}
	return out, nil
}

func (s *simStore) Put(ctx context.Context, name Name, from io.Reader, _ int64) error {
	if err := s.injectFault(ctx); err != nil {
		return err
	}

	s.mu.Lock()
	takesNothing := s.fault == "takes nothing"
	s.mu.Unlock()
	if takesNothing {
		<-ctx.Done()
		return ctx.Err()
	}

	content, err := io.ReadAll(from)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fault == "cuts uploads" {
		return errSim
	}
	if s.capacity > 0 && len(s.files) >= s.capacity {
		return errNoSpace
	}

	s.files[name] = string(content)
	s.puts++
	return nil
}

func (s *simStore) Open(context.Context, Name) (io.ReadCloser, error) { return nil, errSim }

func (s *simStore) Delete(_ context.Context, name Name) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, name)
	return nil
}

// newest is the newest revision in the store.
func (s *simStore) newest() (revision int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, content := range s.files {
		body, _, _ := strings.Cut(content, "\n")
		n, _ := strconv.ParseInt(body, 10, 64)
		revision = max(revision, n)
	}
	return revision
}

// newestOnDisk is the newest revision that waits on a member's disk.
func (s *simulation) newestOnDisk() (revision int64) {
	for _, m := range s.members {
		entries, _ := os.ReadDir(m.dir) // made with the first snapshot
		for _, e := range entries {
			n, _ := ParseName(e.Name())
			revision = max(revision, n.Revision)
		}
	}
	return revision
}

// lossWindow returns the period of writes that a restore of the newest backup would lose.
func (s *simulation) lossWindow(revision int64) time.Duration {
	return time.Duration(s.revision()-revision) * time.Second
}

func newSimulation(t *testing.T, store *simStore, own bool) *simulation {
	s := &simulation{t: t, start: time.Now(), changed: make(chan struct{}), leader: 0}
	for i := range 3 {
		// The clocks differ by more than the interval.
		m := &simMember{sim: s, index: i, dir: filepath.Join(t.TempDir(), "backup"), skew: time.Duration(i-1) * 2 * time.Hour, store: store, own: own}
		s.members = append(s.members, m)
	}
	for _, m := range s.members {
		m.start()
	}
	return s
}

func (s *simulation) stop() {
	for _, m := range s.members {
		if m.running() != nil {
			m.kill()
		}
	}
}

// runFaults restarts members and changes the leader until ctx is canceled. At most one member is down
// at a time, so that the others are a quorum.
func (s *simulation) runFaults(ctx context.Context, random *rand.Rand) {
	for pause(ctx, time.Duration(random.IntN(240))*time.Minute) {
		victim := s.members[random.IntN(3)]
		if random.IntN(2) == 0 {
			s.setLeader(-1)
			if !pause(ctx, 2*time.Second) {
				return
			}
			s.setLeader(victim.index)
			continue
		}

		victim.kill()
		if leads, _ := victim.Leads(); leads {
			s.setLeader(-1)
			time.Sleep(2 * time.Second)
			s.setLeader((victim.index + 1) % 3)
		}

		pause(ctx, time.Duration(random.IntN(120))*time.Minute)
		victim.start()
	}
}

func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// runFaults makes the store fail repeatedly. No outage lasts longer than longest.
func (s *simStore) runFaults(ctx context.Context, random *rand.Rand, longest time.Duration) {
	for pause(ctx, 2*longest+time.Duration(random.Int64N(int64(5*time.Hour)))) {
		s.set([]string{"refuses", "hangs", "is slow", "cuts uploads", "takes nothing"}[random.IntN(5)])
		pause(ctx, time.Duration(random.Int64N(int64(longest))))
		s.set("")
	}
}

// weeks is the number of simulated weeks. make soak T=backups raises it.
var weeks = flag.Uint64("weeks", 1, "how many weeks of backups are simulated, each with other faults")

// simulateWeek runs a cluster for a week under faults. Every minute it calls check, which returns a violation or "".
func simulateWeek(t *testing.T, seed uint64, store *simStore, own bool, maxOutage time.Duration, check func(*simulation) string) {
	synctest.Test(t, func(t *testing.T) {
		store.files = map[Name]string{}
		s := newSimulation(t, store, own)

		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { s.runFaults(ctx, rand.New(rand.NewPCG(seed, 1))) })
		wg.Go(func() { store.runFaults(ctx, rand.New(rand.NewPCG(seed, 2)), maxOutage) })

		for range 7 * 24 * 60 {
			time.Sleep(time.Minute)
			synctest.Wait()
			if violation := check(s); violation != "" {
				t.Errorf("week %d, after %v: %s", seed, time.Since(s.start), violation)
				break
			}
		}

		cancel()
		wg.Wait()
		s.stop()
	})
}

// At any moment a restore loses at most one interval, and the leader reports which backup to restore.
// During a long outage of the store, that is a file on a member's disk.
func TestKeeper_weekOfFaults(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		longest time.Duration // of the store's failures
		noList  bool
		own     bool
	}{
		"short failures": {longest: 6 * time.Minute},
		"long failures":  {longest: 12 * time.Hour},
		"a command":      {longest: 6 * time.Minute, noList: true},
		"own stores":     {longest: 6 * time.Minute, own: true},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.noList || tt.own {
				testkit.SkipIfShort(t, "the other cases run the same goroutines")
			}
			if name != "long failures" {
				testkit.SkipUnlessLong(t)
			}
			t.Parallel()

			for seed := range *weeks {
				store := &simStore{noList: tt.noList}
				simulateWeek(t, seed, store, tt.own, tt.longest, func(s *simulation) string {
					restorable := store.newest()
					if tt.longest > time.Hour {
						restorable = max(restorable, s.newestOnDisk())
					}
					if lost := s.lossWindow(restorable); lost > time.Hour {
						return fmt.Sprintf("a restore would lose %v", lost)
					}
					// The leader does not know of snapshots that are pending on the previous leader's disk.
					if named, revision, ok := s.reportedBackup(); ok && !tt.own && (revision < store.newest() || s.lossWindow(revision) > time.Hour) {
						return fmt.Sprintf("%s is named, and revision %d is there", named, restorable)
					}
					return ""
				})

				// Backups are 45 minutes apart. Allow 10% more for those that are repeated.
				maxBackups := 7 * 24 * 60 / 45 * 11 / 10
				if tt.own {
					maxBackups *= 3
				}
				if store.puts > maxBackups {
					t.Errorf("week %d: %d backups, at most %d were expected", seed, store.puts, maxBackups)
				}
			}
		})
	}
}

// reportedBackup returns the backup that the leader reports, if it has had the time to find it.
func (s *simulation) reportedBackup() (name string, revision int64, ok bool) {
	s.mu.Lock()
	leader := s.leader
	since := s.since
	s.mu.Unlock()
	if leader < 0 || time.Since(since) < time.Minute || s.members[leader].running() == nil {
		return "", 0, false
	}
	name = s.members[leader].running().Stats().Newest()
	n, ok := ParseName(filepath.Base(name))
	return name, n.Revision, ok
}
