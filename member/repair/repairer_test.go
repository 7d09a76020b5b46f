package repair

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/storage/repairlog"
	"github.com/conclave-kv/conclave/mesh"
)

func TestDecide(t *testing.T) {
	for _, c := range []struct {
		own    State
		others []State
		want   action
	}{
		{Intact, nil, restore},
		{Damaged, []State{Unknown, Intact}, restore},
		{Missing, []State{Missing, Intact}, restore},
		{Damaged, nil, setAside},
		{Damaged, []State{Missing, Missing}, setAside},
		{Missing, nil, declareLost},
		{Missing, []State{Missing, Lost}, declareLost},
		{Missing, []State{Missing, Unknown}, retryLater},
		{Missing, []State{Missing, Damaged}, retryLater},
		{Missing, []State{Missing, 99}, retryLater},
		{Unknown, []State{Intact}, retryLater},
		{Lost, []State{Intact}, retryLater},
	} {
		if got := decide(c.own, c.others); got != c.want {
			t.Errorf("decide(%v, %v) = %v, want %v", c.own, c.others, got, c.want)
		}
	}
}

// A cluster is members 1 to n in memory. All values are intact unless states says otherwise.
type cluster struct {
	mu      sync.Mutex
	members []*member
	leader  uint64
	size    int // of a value
}

type member struct {
	*cluster
	id       uint64
	states   map[Rev]State
	found    chan struct{}
	handler  mesh.Handler
	hangs    bool
	history  *repairlog.History
	repairer *Repairer
}

func newCluster(t *testing.T, n int, o repairlog.Options) *cluster {
	c := &cluster{leader: 1, size: 1}
	for id := range uint64(n) {
		m := &member{cluster: c, id: id + 1, states: map[Rev]State{}, found: make(chan struct{}, 1), history: repairlog.Open(o)}
		m.repairer = New(Config{Mesh: m, History: m.history, Timeout: 5 * time.Second}, m)
		Serve(m, m, func() bool { return false })
		c.members = append(c.members, m)
	}
	for _, m := range c.members {
		go m.repairer.Run(t.Context())
	}
	synctest.Wait()
	return c
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) value(r Rev) []byte { return bytes.Repeat([]byte{r.ID[0]}, c.size) }

// damage marks values as damaged on several members at once, and then sleeps for d.
func (c *cluster) damage(d time.Duration, values map[uint64][]Rev) {
	c.locked(func() {
		for id, revs := range values {
			for _, r := range revs {
				c.members[id-1].states[r] = Damaged
			}
			wait.Signal(c.members[id-1].found)
		}
	})
	time.Sleep(d)
}

// wantStates checks the state of a value on each member, in order of ID.
func (c *cluster) wantStates(t *testing.T, r Rev, states ...State) {
	t.Helper()
	for i, m := range c.members {
		if got := m.ReadValue(r).State; got != states[i] {
			t.Errorf("value %v on member %d is in state %d, want %d", r, m.id, got, states[i])
		}
	}
}

func (m *member) Handle(_ mesh.Kind, h mesh.Handler) { m.handler = h }

func (m *member) Call(ctx context.Context, peer uint64, _ mesh.Kind, payload []byte) ([]byte, error) {
	var hangs bool
	m.locked(func() { hangs = m.members[peer-1].hangs })
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return m.members[peer-1].handler(ctx, m.id, payload)
}

func (m *member) ReadValue(r Rev) (c Copy) {
	m.locked(func() { c.State = m.states[r] })
	if c.State == Unknown {
		return Copy{State: Intact, Record: m.value(r)}
	}
	return c
}

func (m *member) Healthy() bool          { return len(m.Unreadable()) == 0 }
func (m *member) Found() <-chan struct{} { return m.found }

func (m *member) Unreadable() (values map[Rev]State) {
	m.locked(func() { values = maps.Clone(m.states) })
	maps.DeleteFunc(values, func(_ Rev, s State) bool { return s == Lost })
	return values
}

func (m *member) Restore(records map[Rev][]byte) (int, string, error) {
	for r, record := range records {
		if !bytes.Equal(record, m.value(r)) {
			return 0, "", errors.New("wrong record")
		}
		m.locked(func() { delete(m.states, r) })
	}
	return len(records), "aside", nil
}

func (m *member) SetAside(revs []Rev) (string, error) {
	for _, r := range revs {
		m.locked(func() { m.states[r] = Missing })
	}
	return "aside", nil
}

func (m *member) DeclareLost(_ context.Context, revs []Rev) error {
	m.locked(func() {
		for _, other := range m.members {
			for _, r := range revs {
				other.states[r] = Lost
			}
		}
	})
	return nil
}

func (m *member) Peers() (ids []uint64) {
	for _, other := range m.members {
		ids = append(ids, other.id)
	}
	return slices.Delete(ids, int(m.id-1), int(m.id))
}

func (m *member) IsLeader() (leads bool) {
	m.locked(func() { leads = m.leader == m.id })
	return leads
}

func (m *member) MoveLeader(_ context.Context, to uint64) error {
	m.locked(func() { m.leader = to })
	return nil
}

var a, b, c3 = Rev{ID: "1"}, Rev{ID: "2", Key: "k"}, Rev{ID: "3"}

func TestRepairer_damageInDifferentPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, repairlog.Options{})
		c.damage(time.Minute, map[uint64][]Rev{1: {a, b}, 2: {b, c3}, 3: {c3, a}})
		for _, r := range []Rev{a, b, c3} {
			c.wantStates(t, r, Intact, Intact, Intact)
		}
	})
}

func TestRepairer_manyLargeValuesAreOneIncident(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, repairlog.Options{})
		c.size = responseBytes / 20
		c.members[2].hangs = true
		var revs []Rev
		for i := range byte(batchSize + 3) {
			revs = append(revs, Rev{ID: string([]byte{i})})
		}

		c.damage(2*healthTimeout, map[uint64][]Rev{1: revs})
		s := c.members[0].history.Summary()
		if s.Recent != 1 || s.Last.Count != len(revs) || s.Last.Source != "member 2" || !c.members[1].IsLeader() {
			t.Errorf("history %+v; member 2 leads: %t", s, c.members[1].IsLeader())
		}
	})
}

func TestRepairer_nothingIsLostWhileAMemberIsSilent(t *testing.T) {
	for _, finalState := range []State{Intact, Lost} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3, repairlog.Options{})
			c.members[2].hangs = true
			c.damage(time.Hour, map[uint64][]Rev{1: {a}, 2: {a}})
			c.wantStates(t, a, Missing, Missing, Intact)
			if !c.members[0].IsLeader() || c.members[0].repairer.MayShareState(t.Context(), 3) == nil {
				t.Error("leadership moved to a damaged member, or the last copy may be overwritten")
			}

			if finalState == Lost {
				c.damage(0, map[uint64][]Rev{3: {a}})
			}
			c.locked(func() { c.members[2].hangs = false })
			time.Sleep(time.Minute)
			c.wantStates(t, a, finalState, finalState, finalState)
		})
	}
}

func TestRepairer_takesValuesBeforeSharingState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, repairlog.Options{})
		c.members[0].states[a] = Missing
		if err := c.members[0].repairer.MayShareState(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		c.wantStates(t, a, Intact, Intact)
	})
}

// The values of a member with the CORRUPT alarm may be wrong although their checksums are valid.
func TestRepairer_takesNothingFromACorruptMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, repairlog.Options{})
		var corrupt atomic.Bool
		corrupt.Store(true)
		Serve(c.members[1], c.members[1], corrupt.Load)
		c.damage(time.Minute, map[uint64][]Rev{1: {a}})
		c.wantStates(t, a, Missing, Intact)

		corrupt.Store(false)
		time.Sleep(time.Minute)
		c.wantStates(t, a, Intact, Intact)
	})
}

func TestRepairer_disabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, repairlog.Options{Disabled: true})
		c.damage(time.Minute, map[uint64][]Rev{1: {a}})
		c.wantStates(t, a, Damaged, Intact)
		if err := c.members[0].repairer.MayShareState(t.Context(), 2); !errors.Is(err, repairlog.ErrDisabled) || c.members[0].IsLeader() {
			t.Errorf("sharing the state: %v; still leads: %t", err, c.members[0].IsLeader())
		}
	})
}

func TestScrubber_boundedAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		runs := 0
		s := &Scrubber{Interval: time.Hour, History: repairlog.Open(repairlog.Options{})}
		s.Scrub = func(_ context.Context, pace func(int) error) error {
			if runs++; runs == 1 {
				return errors.New("cannot read")
			}
			return pace(10 * scrubRate)
		}

		go s.Run(t.Context())
		time.Sleep(initialScrubDelay + time.Second)
		if s.Err() == nil || !s.History.Summary().Scrubbed.IsZero() {
			t.Error("a scrub that failed counts as completed")
		}

		time.Sleep(time.Hour)
		if got, want := s.History.Summary().Scrubbed.Sub(start), 2*initialScrubDelay+10*time.Second; got != want || s.Err() != nil {
			t.Errorf("completed after %v with %v, want after %v", got, s.Err(), want)
		}
	})
}
