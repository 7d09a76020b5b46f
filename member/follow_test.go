package member

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/member/lease"
)

// startEmpty starts two members that nobody has written to.
func startEmpty(t *testing.T) []*fixture {
	t.Helper()
	all := newFixturesWith(t, 2, steadyElection)
	for _, f := range all {
		f.start(t)
	}
	for _, f := range all {
		testkit.Until(t, "the level", func() bool { return f.View().Served() })
	}
	return all
}

// followSteps applies replication steps, each through a different member.
func followSteps(t *testing.T, all []*fixture, steps ...any) {
	t.Helper()
	for i, step := range steps {
		s := &conclavepb.FollowStep{Source: 99}
		switch step := step.(type) {
		case *conclavepb.FollowBegin:
			s.Step = &conclavepb.FollowStep_Begin{Begin: step}
		case *conclavepb.FollowCopy:
			s.Step = &conclavepb.FollowStep_Copy{Copy: step}
		case *conclavepb.FollowFeed:
			s.Step = &conclavepb.FollowStep_Feed{Feed: step}
		case *conclavepb.FollowCopied:
			s.Step = &conclavepb.FollowStep_Copied{Copied: step}
		case *conclavepb.FollowSwitch:
			s.Step = &conclavepb.FollowStep_Switch{Switch: step}
		case *conclavepb.FollowEnd:
			s.Step = &conclavepb.FollowStep_End{End: step}
		}

		if _, err := all[i%len(all)].FollowStep(testContext(t), s); err != nil {
			t.Fatalf("%v: %v", s, err)
		}
	}
}

func leasedRecord(t *testing.T, main, lease int64) *conclavepb.FollowRecord {
	t.Helper()
	value, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte("k"), CreateRevision: main, ModRevision: main, Version: 1, Lease: lease})
	if err != nil {
		t.Fatal(err)
	}
	return &conclavepb.FollowRecord{Main: main, Value: value}
}

// An incomplete copy is neither read nor compared. Both work again when the copy is complete.
func TestFollow_partialCopyIsNotReadable(t *testing.T) {
	parallelUnlessShort(t)
	all := startEmpty(t)
	followSteps(t, all, &conclavepb.FollowBegin{Name: "old:2379"}, &conclavepb.FollowCopy{Number: 1},
		&conclavepb.FollowFeed{Copy: 1, Records: []*conclavepb.FollowRecord{leasedRecord(t, 5, 0)}})

	shortCtx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := all[0].Range(shortCtx, &pb.RangeRequest{Key: []byte("k"), Serializable: true}); !errors.Is(err, ErrCopying) {
		t.Errorf("a read: %v", err)
	}
	if err := all[0].checker.HashAll(testContext(t), 5, true)[0].Err; !errors.Is(err, ErrCopying) {
		t.Errorf("a comparison: %v", err)
	}
	if _, err := all[0].Put(testContext(t), &pb.PutRequest{Key: []byte("k")}); !errors.Is(err, ErrFollowing) {
		t.Errorf("a write: %v", err)
	}

	readErr := make(chan error, 1)
	go func() {
		r, err := all[1].Range(testContext(t), &pb.RangeRequest{Key: []byte("k")})
		if err == nil && r.Count != 1 {
			err = errors.New("it found no key")
		}
		readErr <- err
	}()

	followSteps(t, all, &conclavepb.FollowCopied{Copy: 1, Compact: -1})
	if err := <-readErr; err != nil {
		t.Errorf("a read that waited: %v", err)
	}
	if err := all[0].checker.HashAll(testContext(t), 5, true)[0].Err; err != nil {
		t.Errorf("a comparison after the end: %v", err)
	}
}

// The lease clock is paused while the source cluster expires the leases. It resumes when replication ends.
func TestFollow_leasesKeepTheirTime(t *testing.T) {
	all := startEmpty(t)
	const id, ttl = 7, 600
	followSteps(t, all, &conclavepb.FollowBegin{Name: "old:2379"}, &conclavepb.FollowCopy{Number: 1},
		&conclavepb.FollowFeed{Copy: 1, Granted: []*conclavepb.FollowLease{{Id: id, Ttl: ttl}}, Records: []*conclavepb.FollowRecord{leasedRecord(t, 5, id)}},
		&conclavepb.FollowCopied{Copy: 1, Compact: -1})

	leader, _ := leaderAndFollower(t, all)
	managesLeases := func() bool {
		_, _, err := leader.lessor.Remaining(id)
		return !errors.Is(err, lease.ErrNotLessor)
	}
	if managesLeases() {
		t.Error("the leader manages leases that the source cluster expires")
	}

	followSteps(t, all, &conclavepb.FollowSwitch{}, &conclavepb.FollowEnd{Revision: 5})
	testkit.Until(t, "the leader manages leases", managesLeases)
	if r, err := leader.LeaseTimeToLive(testContext(t), &pb.LeaseTimeToLiveRequest{ID: id, Keys: true}); err != nil || r.TTL < ttl || r.GrantedTTL != ttl || len(r.Keys) != 1 {
		t.Errorf("the lease is %v (%v) after the switch", r, err)
	}
}
