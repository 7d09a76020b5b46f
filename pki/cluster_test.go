package pki

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/pki/pkitest"
	"github.com/conclave-kv/conclave/pki/vault"
)

var must = testkit.Must

// clock is a fake clock that the test advances.
type clock struct {
	mu sync.Mutex
	t  time.Time
}

func newClock() *clock { return &clock{t: pkitest.Start} }

func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.t
}

func (c *clock) advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.t = c.t.Add(d)
}

// fakeLog is the replicated ledger of a cluster. Proposals succeed unless the test injects an error.
type fakeLog struct {
	mu        sync.Mutex
	l         *ledger.Ledger
	view      *ledger.View
	changed   chan struct{}
	leader    uint64
	err       error  // if set, proposals fail with it
	level     uint32 // see newTestEnvWithoutHostKeys
	proposals int
	applied   []*ledger.Changes
}

// newFakeLog returns an empty ledger, or the one that a restore creates from the given changes.
func newFakeLog(t testing.TB, restored ...*ledger.Changes) *fakeLog {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, nil)
	must(t, err)
	defer db.Close()

	a := &fakeLog{changed: make(chan struct{}), leader: 1, level: feature.OldestServed}
	if len(restored) > 0 {
		if err := db.Update(func(tx *bbolt.Tx) error {
			err := ledger.CreateBuckets(tx)
			for _, changes := range restored {
				err = errors.Join(err, changes.Write(tx))
			}
			return errors.Join(err, ledger.ForgetMembers(tx))
		}); err != nil {
			t.Fatal(err)
		}
	}

	if err := db.View(func(tx *bbolt.Tx) (err error) {
		a.l, err = ledger.Open(tx)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	a.view = a.l.View()
	return a
}

// fakeMember is one member's view of the cluster.
type fakeMember struct {
	*fakeLog
	id uint64
}

func (s fakeMember) Ledger() *ledger.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view
}

func (s fakeMember) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s fakeMember) IsLeader() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader == s.id
}

func (s fakeMember) Propose(_ context.Context, cmd []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.proposals++; s.err != nil {
		return s.err
	}

	if s.level == levelWithoutHostKeys {
		cmd = withoutHostKeys(cmd)
	}
	s.l.SetLevel(s.level)
	changed, err := s.l.Apply(cmd)
	view, changes := s.l.Freeze()
	s.view = view
	s.applied = append(s.applied, changes)
	if changed {
		close(s.changed)
		s.changed = make(chan struct{})
	}
	return err
}

func (fakeMember) CheckLoginRule(*pb.LoginRule) error { return errors.New("the cluster has no users") }

func (fakeMember) BindsTokensTo(string) bool { return false }

func (fakeMember) CheckJoinToken(*pb.JoinToken) error { return nil }

// fail makes all further proposals return err.
func (a *fakeLog) fail(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.err = err
}

// testEnv is a secret, a clock, a ledger, and the ids that are members.
type testEnv struct {
	t      testing.TB
	secret *vault.Secret
	clock  *clock
	log    *fakeLog

	mu      sync.Mutex
	members map[uint64]bool
}

func newTestEnv(t testing.TB) *testEnv {
	t.Helper()
	return &testEnv{t: t, secret: pkitest.NewSecret(t), clock: newClock(), log: newFakeLog(t), members: map[uint64]bool{1: true, 2: true, 3: true}}
}

func (w *testEnv) isMember(id uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.members[id]
}

func (w *testEnv) member(id uint64) fakeMember { return fakeMember{w.log, id} }

// options are those of member id with data in dir.
func (w *testEnv) options(id uint64, dir string) RenewerOptions {
	return RenewerOptions{
		Secret: w.secret, SecretFile: "F", DataDir: dir, Member: id, PeerHosts: []string{"127.0.0.1"},
		ServerHosts: []string{"n.example.com"}, Known: w.isMember, Now: w.clock.now, Log: zerolog.Nop(),
	}
}

func (w *testEnv) start(id uint64, dir string) *Renewer {
	w.t.Helper()
	r, err := NewRenewer(w.options(id, dir))
	must(w.t, err)
	return r
}

// join attaches a member to the cluster, and runs its maintenance until it is certified.
func (w *testEnv) join(r *Renewer) {
	w.t.Helper()
	var c Cluster = w.member(r.o.Member)
	r.cluster.Store(&c)
	for range 3 {
		if _, err := r.maintainOnce(context.Background(), c, c.Ledger()); err != nil {
			w.t.Fatal(err)
		}
	}
	select {
	case <-r.Certified():
	default:
		w.t.Fatalf("member %x is not certified", r.o.Member)
	}
}

// formCluster starts and joins members 1 to n.
func (w *testEnv) formCluster(n uint64) (members []*Renewer, dirs []string) {
	w.t.Helper()
	for id := uint64(1); id <= n; id++ {
		dir := w.t.TempDir()
		r := w.start(id, dir)
		w.join(r)
		members = append(members, r)
		dirs = append(dirs, dir)
	}
	return members, dirs
}

// decryptedCAs returns the decrypted CAs of a cluster's first generation.
func decryptedCAs(t testing.TB, s *vault.Secret, g *pb.Generation) *authorities {
	t.Helper()
	trust := &pb.Trust{Generations: []*pb.Generation{g}}
	keys, err := vault.Keychain{Secret: s}.Open(trust)
	must(t, err)
	cas, err := openAuthorities(trust, keys)
	must(t, err)
	return cas
}
