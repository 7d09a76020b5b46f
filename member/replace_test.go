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

// replaceFixture runs the Reconcilers of all members with a fake time. One of the members leads.
type replaceFixture struct {
	t           *testing.T
	now         time.Time
	all         []*fixture
	reconcilers []*membership.Reconciler
}

const (
	reconcileTick = time.Second
	deadAfter     = 20 * reconcileTick
)

func newReplaceFixture(t *testing.T, all ...*fixture) *replaceFixture {
	r := &replaceFixture{t: t, now: time.Now(), all: all}
	for _, f := range all {
		m := membership.New(membership.Config{
			ID: f.ID(), RequestTimeout: f.cfg.RequestTimeout, SameURL: f.cfg.SameURL, Log: f.cfg.Log,
			ReplaceDeadAfter: deadAfter, ElectionTimeout: 2 * reconcileTick,
		}, membershipHost{f.Member}, f.node)
		r.reconcilers = append(r.reconcilers, m.NewReconciler())
	}
	return r
}

// advance advances the fake time by d, and steps every Reconciler at each tick.
func (r *replaceFixture) advance(d time.Duration) {
	for ; d > 0; d -= reconcileTick {
		r.now = r.now.Add(reconcileTick)
		for _, reconciler := range r.reconcilers {
			reconciler.Step(r.t.Context(), r.now)
		}
	}
}

// isVoter reports whether all running members know a member as a voter.
func (r *replaceFixture) isVoter(id uint64) bool {
	return !slices.ContainsFunc(r.all, func(f *fixture) bool {
		e, found := f.View().Members.Get(id)
		return !found || e.Learner
	})
}

// wantStillVoter fails the test unless a member is still a voter after twice deadAfter.
func (r *replaceFixture) wantStillVoter(id uint64, when string) {
	r.t.Helper()
	if r.advance(2 * deadAfter); !r.isVoter(id) {
		r.t.Fatalf("%s: %x is no voter any more", when, id)
	}
}

// awaitPromotion waits until a learner has its vote. That takes longer if the leader changes.
func (r *replaceFixture) awaitPromotion(learner uint64) {
	r.t.Helper()
	for ctx := testContext(r.t); !r.isVoter(learner); r.advance(reconcileTick) {
		if ctx.Err() != nil {
			r.t.Fatalf("%x has no vote", learner)
		}
	}
}

// withStandby starts three voters and a learner. It also returns the follower that the test will
// stop.
func withStandby(t *testing.T) (leader, other, dead, standby *fixture) {
	all := startCluster(t, 3)
	leader, other = leaderAndFollower(t, all)
	for _, f := range all {
		awaitMembers(t, leader, "all names", hasStarted(f.ID()))
		if f != leader && f != other {
			dead = f
		}
	}
	return leader, other, dead, addMember(t, leader, true)
}

// kill stops a member, and waits until the members in seenBy have lost their connections to it.
func (f *fixture) kill(t *testing.T, seenBy ...*fixture) {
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
	r := newReplaceFixture(t, leader, follower)
	r.wantStillVoter(dead.ID(), "while it lives")

	dead.kill(t, leader, follower, standby)
	for reason, handler := range map[string]func(context.Context, uint64, []byte) ([]byte, error){
		"another member is in touch with it":    func(context.Context, uint64, []byte) ([]byte, error) { return []byte{1}, nil },
		"another member is of an older version": func(context.Context, uint64, []byte) ([]byte, error) { return nil, errors.New("no handler") },
	} {
		standby.peer.Handle(kindConnected, handler)
		r.wantStillVoter(dead.ID(), reason)
	}

	standby.peer.Handle(kindConnected, standby.handleConnected)
	r.awaitPromotion(standby.ID())
	if members := leader.View().Members; !members.Removed(dead.ID()) || len(members.All()) != 3 {
		t.Errorf("the members are %v", members.All())
	}
}

// If a leader is lost between the two changes, one place stays empty, and the next leader fills
// it. Without a learner that is up to date nobody is removed.
func TestReplaceDead_resumes(t *testing.T) {
	parallelUnlessShort(t)
	leader, other, dead, standby := withStandby(t)
	dead.kill(t, leader, other)

	// Make only the first change, the removal. Retry until it takes effect, because the leader may change.
	for done := false; !done; {
		leader, other = leaderAndFollower(t, []*fixture{leader, other})
		prev, _ := leader.node.Membership()
		removal, err := proto.Marshal(&conclavepb.MemberChange{Op: conclavepb.MemberChange_Op(raftstore.OpRemove), Id: dead.ID(), Prev: prev, Absent: true})
		if err != nil {
			t.Fatal(err)
		}
		_, err = leader.handleChange(testContext(t), other.ID(), removal)
		done = err == nil || leader.View().Members.Removed(dead.ID())
	}

	r := newReplaceFixture(t, leader, other)
	r.awaitPromotion(standby.ID())
	standby.kill(t, leader, other)
	r.wantStillVoter(standby.ID(), "with nobody to take its place")
}
