package member

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore"
)

func testMemberID(urls []string, salt string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(strings.Join(urls, "") + salt))
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// join starts a member that was added.
func join(t testing.TB, ln net.Listener, id uint64, members []*pb.Member, election time.Duration) *fixture {
	t.Helper()
	conf := &conclavepb.Configuration{}
	for _, e := range members {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: e.ID, PeerUrls: e.PeerURLs})
	}
	f := newFixture(t, id, ln, conf, election)
	f.joining = true
	f.start(t)
	return f
}

// awaitMembers waits until a member's own table satisfies the condition.
func awaitMembers(t testing.TB, f *fixture, description string, condition func([]*pb.Member) bool) {
	t.Helper()
	ctx := testContext(t)
	for {
		changed := f.Changed()
		resp, err := f.MemberList(ctx, false)
		if err != nil {
			t.Fatal(err)
		}
		if condition(resp.Members) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("member %x never saw %s: %v", f.ID(), description, resp.Members)
		}
	}
}

// findMember returns the member with the given ID, or nil.
func findMember(members []*pb.Member, id uint64) *pb.Member {
	i := slices.IndexFunc(members, func(e *pb.Member) bool { return e.ID == id })
	if i < 0 {
		return nil
	}
	return members[i]
}

func hasStarted(id uint64) func([]*pb.Member) bool {
	return func(members []*pb.Member) bool {
		return findMember(members, id) != nil && findMember(members, id).Name != ""
	}
}

// addMember adds a member through f, which must know that it has started itself. It starts the new
// member, and waits until that has published its name there.
func addMember(t testing.TB, f *fixture, learner bool) *fixture {
	t.Helper()
	awaitMembers(t, f, "its own name", hasStarted(f.ID()))
	ln, url := listenPeer(t)
	resp, err := f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: learner})
	if err != nil {
		t.Fatal(err)
	}
	if got := findMember(resp.Members, resp.Member.ID); got == nil || got.IsLearner != learner || got.Name != "" || got.PeerURLs[0] != url {
		t.Fatalf("added %v, listed %v", resp.Member, resp.Members)
	}
	added := join(t, ln, resp.Member.ID, resp.Members, f.election)
	awaitMembers(t, f, "the name of the new member", hasStarted(added.ID()))
	return added
}

// A cluster grows from one member to three, one of them first a learner. After the leader is
// removed, the remaining members have all data.
func TestMembership_growAndShrink(t *testing.T) {
	parallelUnlessShort(t)
	one := startSteadyCluster(t, 1)[0]
	two := addMember(t, one, false)
	three := addMember(t, two, true) // added through any member
	awaitMembers(t, three, "itself", func(members []*pb.Member) bool { return findMember(members, three.ID()) != nil })
	if !three.IsLearner() || two.IsLearner() {
		t.Fatal("want only the third member to be a learner")
	}

	testkit.Until(t, "the learner has caught up", func() bool {
		_, err := two.MemberPromote(testContext(t), &pb.MemberPromoteRequest{ID: three.ID()})
		if err != nil && !errors.Is(err, ErrLearnerNotReady) {
			t.Fatal(err)
		}
		return err == nil
	})

	all := []*fixture{one, two, three}
	for _, f := range all {
		if _, err := f.Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
		awaitMembers(t, f, "three voters", func(members []*pb.Member) bool {
			return len(members) == 3 && !slices.ContainsFunc(members, func(e *pb.Member) bool { return e.IsLearner })
		})
	}
	awaitVoters(t, one, 3)

	leader, follower := leaderAndFollower(t, all)
	if leader.Leader() != leader.ID() {
		t.Fatal("no leader")
	}

	term := leader.node.Term()
	resp, err := follower.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: leader.ID()})
	if err != nil || len(resp.Members) != 2 || findMember(resp.Members, leader.ID()) != nil {
		t.Fatalf("after the removal: %v, %v", resp, err)
	}
	if newTerm := follower.node.Term(); newTerm != term+1 {
		t.Errorf("term %d became %d: leadership was not handed over", term, newTerm)
	}
	awaitRemoved(t, leader)

	if _, err := follower.Put(testContext(t), &pb.PutRequest{Key: []byte("after")}); err != nil {
		t.Fatal(err)
	}
	if _, err := follower.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: leader.ID()}); !errors.Is(err, ErrMemberNotFound) {
		t.Errorf("removed twice: %v", err)
	}
}

func awaitRemoved(t testing.TB, f *fixture) {
	t.Helper()
	select {
	case <-f.node.Gone():
	case <-testContext(t).Done():
		t.Errorf("member %x does not know that it was removed", f.ID())
	}
}

// awaitVoters waits until that many members have a vote in raft.
func awaitVoters(t testing.TB, f *fixture, want int) {
	t.Helper()
	ctx := testContext(t)
	for {
		changed := f.Changed()
		voters := 0
		for _, e := range f.View().Members.All() {
			if !e.Learner && !e.Pending {
				voters++
			}
		}

		if voters == want {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("%d votes, want %d: %+v", voters, want, f.View().Members.All())
		}
	}
}

// A leader that is asked to remove itself hands leadership over, answers, and learns that it was
// removed.
func TestMembership_leaderRemovesItself(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	leader, follower := leaderAndFollower(t, all)
	resp, err := leader.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: leader.ID()})
	if err != nil || len(resp.Members) != 2 {
		t.Fatalf("%v, %v", resp, err)
	}
	awaitRemoved(t, leader)
	if _, err := follower.Put(testContext(t), &pb.PutRequest{Key: []byte("after")}); err != nil {
		t.Fatal(err)
	}
}

// Changes requested from all members at once are made one after the other. None is lost, and
// none is made twice.
func TestMembership_concurrentChanges(t *testing.T) {
	all := startClusterWith(t, 3, func(c *Config) { c.MaxLearners = 9 })
	var wg sync.WaitGroup
	for i := range 9 {
		wg.Go(func() {
			url := "http://127.0.0.1:" + string(rune('1'+i))
			if _, err := all[i%3].MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true}); err != nil {
				t.Errorf("learner %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	resp, err := all[0].MemberList(testContext(t), true)
	if err != nil || len(resp.Members) != 12 {
		t.Fatalf("%v, %v", resp, err)
	}
}

// If responses are lost on the way, the member table soon tells whether a change was made.
func TestMembership_lostResponses(t *testing.T) {
	all := startClusterWith(t, 3, func(c *Config) { c.MaxLearners, c.RequestTimeout = 100, 5*time.Second })
	_, follower := leaderAndFollower(t, all)

	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(30 * time.Millisecond):
				for _, f := range all {
					f.closeConns()
				}
			}
		}
	})

	added := 0
	for i := range 10 {
		url := "http://127.0.0.1:" + string(rune('1'+i%9)) + "0"[:i/9] // ports 1 to 9, then 10
		_, err := follower.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
		if err == nil {
			added++
		} else if !errors.Is(err, ErrTimeout) && !errors.Is(err, ErrTimeoutLeaderFail) && !errors.Is(err, ErrUnhealthy) {
			t.Errorf("learner %d: %v", i, err)
		}
	}
	close(stop)
	wg.Wait()

	resp, err := follower.MemberList(testContext(t), true)
	if err != nil || len(resp.Members) < 3+added {
		t.Fatalf("%d were added, listed are %v, %v", added, resp, err)
	}
	if added == 0 {
		t.Error("no change was made at all")
	}
}

// If the leader's response to a change is lost, the member that sent the change finds the outcome
// in its own member table, for each kind of change.
func TestMembership_tableTellsTheOutcome(t *testing.T) {
	all := startCluster(t, 3)
	leader, follower := leaderAndFollower(t, all)
	leader.peer.Handle(kindChange, func(ctx context.Context, from uint64, payload []byte) ([]byte, error) {
		if _, err := leader.handleChange(ctx, from, payload); err != nil {
			return nil, err
		}
		return nil, errors.New("lost")
	})

	_, url := listenPeer(t)
	added, err := follower.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: true})
	if err != nil || findMember(added.Members, added.Member.ID) == nil {
		t.Fatalf("add: %v, %v", added, err)
	}

	_, moved := listenPeer(t)
	updated, err := follower.MemberUpdate(testContext(t), &pb.MemberUpdateRequest{ID: added.Member.ID, PeerURLs: []string{moved}})
	if err != nil || findMember(updated.Members, added.Member.ID).PeerURLs[0] != moved {
		t.Fatalf("update: %v, %v", updated, err)
	}

	removed, err := follower.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: added.Member.ID})
	if err != nil || len(removed.Members) != 3 {
		t.Fatalf("remove: %v, %v", removed, err)
	}
}

func TestMembership_refusals(t *testing.T) {
	parallelUnlessShort(t)
	all := startCluster(t, 3)
	f := all[0]
	add := func(url string, learner bool) (*pb.MemberAddResponse, error) {
		return f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}, IsLearner: learner})
	}

	_, learnerURL := listenPeer(t)
	learner, err := add(learnerURL, true)
	if err != nil {
		t.Fatal(err)
	}

	voterURL := f.View().Members.All()[0].PeerURLs[0]
	_, unusedURL := listenPeer(t)
	var promoteVoter error
	testkit.Until(t, "the voter has caught up", func() bool { // which is checked first, as in etcd
		promoteVoter = errOf(f.MemberPromote(testContext(t), &pb.MemberPromoteRequest{ID: 2}))
		return !errors.Is(promoteVoter, ErrLearnerNotReady)
	})

	for name, got := range map[string]struct{ err, want error }{
		"same URL":          {errOf(add(voterURL, false)), ErrPeerURLExists},
		"same URL, spelled": {errOf(add(strings.Replace(voterURL, "http", "HTTP", 1), false)), ErrPeerURLExists},
		"second learner":    {errOf(add(unusedURL, true)), ErrTooManyLearners},
		"promote unknown":   {errOf(f.MemberPromote(testContext(t), &pb.MemberPromoteRequest{ID: 99})), ErrMemberNotFound},
		"promote voter":     {promoteVoter, ErrNotLearner},
		"promote unstarted": {errOf(f.MemberPromote(testContext(t), &pb.MemberPromoteRequest{ID: learner.Member.ID})), ErrLearnerNotReady},
		"update unknown":    {errOf(f.MemberUpdate(testContext(t), &pb.MemberUpdateRequest{ID: 99, PeerURLs: []string{unusedURL}})), ErrMemberNotFound},
		"update to taken":   {errOf(f.MemberUpdate(testContext(t), &pb.MemberUpdateRequest{ID: 2, PeerURLs: []string{voterURL}})), ErrPeerURLExists},
		"remove unknown":    {errOf(f.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: 99})), ErrMemberNotFound},
	} {
		if !errors.Is(got.err, got.want) {
			t.Errorf("%s: %v, want %v", name, got.err, got.want)
		}
	}

	if _, err := f.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: learner.Member.ID}); err != nil {
		t.Fatal(err)
	}
	// The same URL is added again under another id, even within the same second.
	readded, err := add(learnerURL, true)
	if err != nil || readded.Member.ID == learner.Member.ID {
		t.Errorf("added again: %v, %v", readded, err)
	}
}

// errOf returns only the error of a call with two results.
func errOf[T any](_ T, err error) error { return err }

// --strict-reconfig-check refuses some changes and allows others.
func TestMembership_strictCheck(t *testing.T) {
	all := startClusterWith(t, 3, func(c *Config) {
		if c.ID == 2 {
			c.HealthInterval = time.Hour
		}
	})
	f := all[0]
	cautious := all[1] // member 2 counts a peer as healthy only after an hour
	down := all[2]
	for _, e := range all {
		awaitMembers(t, f, "all names", hasStarted(e.ID()))
		awaitMembers(t, cautious, "all names", hasStarted(e.ID()))
	}

	_, url := listenPeer(t)
	if _, err := cautious.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}}); !errors.Is(err, ErrUnhealthy) {
		t.Errorf("added while nobody has been connected for long: %v", err)
	}
	if _, err := cautious.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: down.ID()}); !errors.Is(err, ErrUnhealthy) {
		t.Errorf("removed while nobody has been connected for long: %v", err)
	}

	if err := down.node.Close(); err != nil {
		t.Fatal(err)
	}
	down.peer.Close()
	awaitDown(t, f, down.ID())
	if _, err := f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}}); !errors.Is(err, ErrUnhealthy) {
		t.Errorf("added while one of three is down: %v", err)
	}
	if _, err := f.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: all[1].ID()}); !errors.Is(err, ErrUnhealthy) {
		t.Errorf("removed one of two that are left: %v", err)
	}
	// The member that is down is removed, and then one more can be added.
	if _, err := f.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: down.ID()}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{url}}); err != nil {
		t.Fatal(err)
	}
	// The member has not started. With another such member there would be no majority.
	_, secondURL := listenPeer(t)
	if _, err := f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{secondURL}}); !errors.Is(err, ErrNotEnoughStarted) && !errors.Is(err, ErrUnhealthy) {
		t.Errorf("added a second one that has not started: %v", err)
	}
}

func awaitDown(t testing.TB, f *fixture, id uint64) {
	t.Helper()
	ctx := testContext(t)
	for {
		changed := f.peer.Changed()
		if _, up := f.connectedSince(id); !up {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("%x is still connected", id)
		}
	}
}

func TestMembership_lastMemberStays(t *testing.T) {
	for _, strict := range []bool{true, false} {
		f := startClusterWith(t, 1, func(c *Config) { c.StrictReconfig = strict })[0]
		if _, err := f.MemberRemove(testContext(t), &pb.MemberRemoveRequest{ID: f.ID()}); !errors.Is(err, ErrNotEnoughStarted) {
			t.Errorf("strict %v: %v", strict, err)
		}
	}
}

func TestMoveLeader_rules(t *testing.T) {
	all := startSteadyCluster(t, 3)
	leader, follower := leaderAndFollower(t, all)
	if err := follower.MoveLeader(testContext(t), follower.ID()); !errors.Is(err, ErrNotLeader) {
		t.Errorf("asked a follower: %v", err)
	}
	if err := leader.MoveLeader(testContext(t), 99); !errors.Is(err, ErrBadTransferee) {
		t.Errorf("to nobody: %v", err)
	}
	if err := leader.MoveLeader(testContext(t), leader.ID()); err != nil {
		t.Errorf("to itself: %v", err)
	}
	moveLeader(t, leader, follower)
	testkit.Until(t, "the other member leads", func() bool { return follower.Leader() == follower.ID() })
}

// The change operations have these numbers in messages.
func TestChangeOps_sameNumbers(t *testing.T) {
	for op, wire := range map[raftstore.ChangeOp]conclavepb.MemberChange_Op{
		raftstore.OpAdd: conclavepb.MemberChange_ADD, raftstore.OpAddLearner: conclavepb.MemberChange_ADD_LEARNER,
		raftstore.OpPromote: conclavepb.MemberChange_PROMOTE, raftstore.OpUpdate: conclavepb.MemberChange_UPDATE,
		raftstore.OpRemove: conclavepb.MemberChange_REMOVE,
	} {
		if int32(op) != int32(wire) {
			t.Errorf("%s is %d on the wire and %d here", wire, wire, op)
		}
	}
}
