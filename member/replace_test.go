package member

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member/membership"
	"github.com/conclave-kv/conclave/raftstore"
)

// replacing runs the Reconcilers of all members with a fake time. One of the members leads.
type replacing struct {
	t   *testing.T
	now time.Time
	all []*fixture
	own []*membership.Reconciler
}

const (
	reconcileTick = time.Second
	deadAfter     = 20 * reconcileTick
)

func newReplacing(t *testing.T, all ...*fixture) *replacing {
	r := &replacing{t: t, now: time.Now(), all: all}
	for _, f := range all {
		m := membership.New(membership.Config{
			ID: f.ID(), RequestTimeout: f.cfg.RequestTimeout, SameURL: f.cfg.SameURL, Log: f.cfg.Log,
			ReplaceDeadAfter: deadAfter, ElectionTimeout: 2 * reconcileTick,
		}, membershipHost{f.Member}, f.node)
		r.own = append(r.own, m.NewReconciler())
	}
	return r
}

// pass advances the fake time by d, and steps every Reconciler at each tick.
func (r *replacing) pass(d time.Duration) {
	for ; d > 0; d -= reconcileTick {
		r.now = r.now.Add(reconcileTick)
		for _, reconciler := range r.own {
			reconciler.Step(r.t.Context(), r.now)
		}
	}
}

// votes reports whether all running members know a member as a voter.
func (r *replacing) votes(id uint64) bool {
	return !slices.ContainsFunc(r.all, func(f *fixture) bool {
		e, found := f.View().Members.Get(id)
		return !found || e.Learner
	})
}

// stays fails the test unless a member is still a voter after twice deadAfter.
func (r *replacing) stays(id uint64, when string) {
	r.t.Helper()
	if r.pass(2 * deadAfter); !r.votes(id) {
		r.t.Fatalf("%s: %x is no voter any more", when, id)
	}
}

// takesOver waits until a learner has its vote. That takes longer if the leader changes.
func (r *replacing) takesOver(learner uint64) {
	r.t.Helper()
	for ctx := testContext(r.t); !r.votes(learner); r.pass(reconcileTick) {
		if ctx.Err() != nil {
			r.t.Fatalf("%x has no vote", learner)
		}
	}
}

// withStandby starts three voters and a learner. It also returns the follower that the test will
// stop.
func withStandby(t *testing.T) (leader, other, dead, standby *fixture) {
	all := startCluster(t, 3)
	leader, other = leaderAndOther(t, all)
	for _, f := range all {
		awaitTable(t, leader, "all names", hasStarted(f.ID()))
		if f != leader && f != other {
			dead = f
		}
	}
	return leader, other, dead, grow(t, leader, true)
}

// die stops a member, and waits until the members in seenBy have lost their connections to it.
func (f *fixture) die(t *testing.T, seenBy ...*fixture) {
	t.Helper()
	if err := f.node.Close(); err != nil {
		t.Fatal(err)
	}
	f.peer.Close()
	for _, e := range seenBy {
		awaitDown(t, e, f.ID())
	}
}

// A learner replaces a voter that has been dead for long enough, but only if no other member is
// connected to it.
func TestReplaceDead_byLearner(t *testing.T) {
	parallelUnlessShort(t)
	leader, follower, dead, standby := withStandby(t)
	r := newReplacing(t, leader, follower)
	r.stays(dead.ID(), "while it lives")

	dead.die(t, leader, follower, standby)
	for reason, handler := range map[string]func(context.Context, uint64, []byte) ([]byte, error){
		"another member is in touch with it":    func(context.Context, uint64, []byte) ([]byte, error) { return []byte{1}, nil },
		"another member is of an older version": func(context.Context, uint64, []byte) ([]byte, error) { return nil, errors.New("no handler") },
	} {
		standby.peer.Handle(kindConnected, handler)
		r.stays(dead.ID(), reason)
	}

	standby.peer.Handle(kindConnected, standby.handleConnected)
	r.takesOver(standby.ID())
	if members := leader.View().Members; !members.Removed(dead.ID()) || len(members.All()) != 3 {
		t.Errorf("the members are %v", members.All())
	}
}

// If a leader is lost between the two changes, one place stays empty, and the next leader fills
// it. Without a learner that is up to date nobody is removed.
func TestReplaceDead_goesOn(t *testing.T) {
	parallelUnlessShort(t)
	leader, other, dead, standby := withStandby(t)
	dead.die(t, leader, other)

	// Make only the first change, the removal. Retry until it takes effect, because the leader may change.
	for done := false; !done; {
		leader, other = leaderAndOther(t, []*fixture{leader, other})
		prev, _ := leader.node.Membership()
		removal, err := proto.Marshal(&conclavepb.MemberChange{Op: conclavepb.MemberChange_Op(raftstore.OpRemove), Id: dead.ID(), Prev: prev, Absent: true})
		if err != nil {
			t.Fatal(err)
		}
		_, err = leader.handleChange(testContext(t), other.ID(), removal)
		done = err == nil || leader.View().Members.Removed(dead.ID())
	}

	r := newReplacing(t, leader, other)
	r.takesOver(standby.ID())
	standby.die(t, leader, other)
	r.stays(standby.ID(), "with nobody to take its place")
}
