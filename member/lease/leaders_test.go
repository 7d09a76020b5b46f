package lease

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
)

const (
	// commitTime is how long a group takes to commit an entry or to confirm a term.
	commitTime = 2 * time.Millisecond
	// testLeaseID is the lease whose expiry a group records.
	testLeaseID = 7
)

// A group is three lessors that share a store and lead in turn. It runs in a synctest bubble.
type group struct {
	lessors     []*Lessor
	diskLatency time.Duration // disk latency added to each commit; set it before the first term, or under mu
	partitioned atomic.Bool   // no term is confirmed

	confirmations atomic.Int64 // calls of ConfirmMajority

	mu                     sync.Mutex
	store                  *kv.Store
	term                   uint64
	leader                 int // -1: none
	changed                chan struct{}
	since                  time.Time     // when leader last changed
	timeWithLeader         time.Duration // time with a leader before since
	entries                int
	expired                chan struct{}
	expiredAt              time.Time     // when the lease expired
	timeWithLeaderAtExpiry time.Duration // time with a leader until then
}

// openStore returns an empty store.
func openStore(t *testing.T) (store *kv.Store) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := db.View(func(tx *bbolt.Tx) (err error) {
		store, err = kv.Open(db, tx, kv.Options{})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return store
}

// runLessor runs the goroutines of a lessor until the test ends.
func runLessor(t *testing.T, l *Lessor) {
	t.Helper()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, run := range []func(context.Context){l.KeepClock, l.ReplicateClock, l.Expire} {
		running.Go(func() { run(t.Context()) })
	}
}

// newGroup starts a group without a leader, and with one lease unless ttl is 0.
func newGroup(t *testing.T, ttl time.Duration) *group {
	t.Helper()
	g := &group{leader: -1, store: openStore(t), changed: make(chan struct{}), expired: make(chan struct{})}
	if ttl > 0 {
		b := g.store.NewBatch()
		if err := b.Grant(testLeaseID, int64(ttl/time.Second)); err != nil {
			t.Fatal(err)
		}
		b.Freeze()
	}

	for i := range 3 {
		l := New(groupHost{g, i})
		g.lessors = append(g.lessors, l)
		runLessor(t, l)
	}
	return g
}

// lead begins a term of a member, or a time without a leader if member is -1.
func (g *group) lead(member int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leader >= 0 {
		g.timeWithLeader += time.Since(g.since)
	}
	g.leader = member
	g.since = time.Now()
	g.term++
	close(g.changed)
	g.changed = make(chan struct{})
}

// rotate moves leadership after each term, with an election in between. It reports whether the
// lease expired within the given time with a leader.
func (g *group) rotate(term, election, within time.Duration) bool {
	for i := 0; time.Duration(i)*term < within && !wait.IsClosed(g.expired); i++ {
		g.lead(i % 3)
		time.Sleep(term)
		g.lead(-1)
		time.Sleep(election)
	}
	return wait.IsClosed(g.expired) && g.timeWithLeaderAtExpiry <= within
}

// renew renews the lease as a member does for a client: it asks the leader until it has a response.
func (g *group) renew(ctx context.Context) (ttl time.Duration, err error) {
	for {
		g.mu.Lock()
		leader := g.leader
		changed := g.changed
		g.mu.Unlock()

		if leader >= 0 {
			l := g.lessors[leader]
			if ttl, err := l.AwaitRenewal(ctx, testLeaseID, l.Clock()); !errors.Is(err, ErrNotLessor) {
				return time.Duration(ttl) * time.Second, err
			}
		}

		select {
		case <-changed:
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// commit applies an entry, unless its term ends first.
func (g *group) commit(term uint64, apply func(*kv.Batch)) error {
	g.mu.Lock()
	latency := commitTime + g.diskLatency
	g.mu.Unlock()
	time.Sleep(latency)

	g.mu.Lock()
	if g.term != term {
		g.mu.Unlock()
		return errors.New("deposed")
	}

	g.entries++
	b := g.store.NewBatch()
	apply(b)
	_, changes := b.Freeze()
	leader := g.lessors[g.leader]
	g.mu.Unlock()

	if len(changes.Leases()) > 0 {
		leader.Apply(changes.Leases())
	}
	return nil
}

// groupHost is one member of a group.
type groupHost struct {
	*group
	member int
}

func (h groupHost) Keys() *kv.View { return h.store.View() }
func (h groupHost) Frozen() bool   { return false }

func (h groupHost) Term() (uint64, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.leader != h.member {
		return 0, h.changed
	}
	return h.term, h.changed
}

func (h groupHost) ConfirmTerm(_ context.Context, term uint64) bool {
	time.Sleep(commitTime)
	current, _ := h.Term()
	return current == term && !h.partitioned.Load()
}

func (h groupHost) ConfirmMajority(ctx context.Context, term uint64) bool {
	h.confirmations.Add(1)
	return h.ConfirmTerm(ctx, term)
}

func (h groupHost) ReplicateClock(_ context.Context, term uint64, clock int64, renewed []int64) error {
	return h.commit(term, func(b *kv.Batch) { b.AdvanceLeases(clock, renewed) })
}

func (h groupHost) ReplicateExpiry(_ context.Context, term uint64, ids []int64) error {
	_ = h.commit(term, func(b *kv.Batch) { // a Host does not report that the term is over
		for _, id := range ids {
			if b.Revoke(id) == nil && id == testLeaseID {
				h.expiredAt = time.Now()
				h.timeWithLeaderAtExpiry = h.timeWithLeader + time.Since(h.since)
				close(h.expired)
			}
		}
	})
	return nil
}

// forTerms runs a test in fake time for several lengths of a term.
func forTerms(t *testing.T, test func(t *testing.T, term time.Duration)) {
	t.Helper()
	for _, ms := range []int{31, 63, 110, 240, 490, 990, 1240, 1990, 4990, 20_000} {
		term := time.Duration(ms) * time.Millisecond
		t.Run(fmt.Sprint(term), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, term) }) })
	}
}

// The bound is the share of the later terms in the package comment. As in docs/guarantees.md, the last moments
// of a term do not count. Here they are the shortest pause and a commit, because no renewal delays an entry.
func TestLessor_expiresWhileLeadershipMoves(t *testing.T) {
	forTerms(t, func(t *testing.T, term time.Duration) {
		const ttl = 20 * time.Second
		g := newGroup(t, ttl)
		counted := term - minPause - commitTime
		bound := time.Duration(float64(ttl*21/20+2350*time.Millisecond) * float64(term) / float64(counted))
		if !g.rotate(term, 5*time.Millisecond, bound) {
			t.Fatalf("the lease has not expired after %v with a leader", bound)
		}
		if g.timeWithLeaderAtExpiry < ttl {
			t.Errorf("the lease expired after %v with a leader", g.timeWithLeaderAtExpiry)
		}
	})
}

// A holder keeps its lease through short terms, and through elections that take longer than the TTL.
func TestLessor_renewedWhileLeadershipMoves(t *testing.T) {
	forTerms(t, func(t *testing.T, term time.Duration) {
		const ttl = 3 * time.Second
		for _, election := range []time.Duration{5 * time.Millisecond, ttl + time.Second} {
			g := newGroup(t, ttl)
			go func() {
				for wait.For(t.Context(), ttl/3) {
					_, _ = g.renew(t.Context()) // it fails only if the lease expires or the test ends
				}
			}()
			if g.rotate(term, election, 3*ttl) {
				t.Errorf("with elections of %v, the lease expired after %v with a leader", election, g.timeWithLeaderAtExpiry)
			}
		}
	})
}

// The next leaders honor a renewal that only the leader before them saw.
func TestLessor_renewalOutlivesItsLeader(t *testing.T) {
	forTerms(t, func(t *testing.T, term time.Duration) {
		const ttl = 3 * time.Second
		g := newGroup(t, ttl)
		g.lead(2)
		time.Sleep(slack * time.Millisecond) // the latest renewal that needs no entry

		sent := time.Now()
		if got, ok := g.lessors[2].TryRenew(testLeaseID); !ok || got != int64(ttl/time.Second) {
			t.Fatalf("the leader did not renew the lease on its own: %d, %v", got, ok)
		}

		if !g.rotate(term, 0, time.Minute) {
			t.Fatal("the lease has not expired")
		}
		if lived := g.expiredAt.Sub(sent); lived < ttl {
			t.Errorf("the lease expired %v after its renewal", lived)
		}
	})
}

// Only the beginning of a term has additional entries.
func TestLessor_entriesOfALongTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, time.Hour)
		g.rotate(time.Hour, time.Second, time.Hour)
		if g.entries > 260 {
			t.Errorf("%d entries in an hour, want at most 260", g.entries)
		}
	})
}

// A leader that answers a grant of the leader before it renews the lease first.
func TestLessor_grantAnsweredByTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		g := newGroup(t, ttl)
		b := g.store.NewBatch()
		b.AdvanceLeases(3900, nil) // was on its way to a slow disk when the grant was sent
		b.Freeze()

		sent := time.Now()
		g.lead(0)
		synctest.Wait()
		left, err := g.lessors[0].AwaitGrant(t.Context(), testLeaseID)
		if err != nil || left != 10 {
			t.Fatalf("granted for %d s, %v", left, err)
		}

		<-g.expired
		if lived := g.expiredAt.Sub(sent); lived < time.Duration(left)*time.Second {
			t.Errorf("the lease was granted for %d s, and expired after %v", left, lived)
		}
	})
}
