package cluster_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// All members report the same times, whether they led, followed, or caught up after a restart.
func TestTimes_sameAfterLeaderChange(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		lookup := func(m *testcluster.Member, r *conclavepb.LookupRequest) (*conclavepb.LookupResponse, error) {
			return conclavepb.NewTimelineClient(client(t, m.ClientURL).ActiveConnection()).Lookup(testContext(t), r)
		}

		leader := c.Members[c.AwaitLeader()]
		follower := c.Members[(leader.Index+1)%3]
		testkit.Until(t, "times are recorded", func() bool {
			r, err := lookup(follower, &conclavepb.LookupRequest{})
			return err == nil && r.GetEarliestTime() != 0
		})

		var revisions, earliest, latest []int64
		write := func() {
			earliest = append(earliest, time.Now().Unix())
			r, err := client(t, follower.ClientURL).Put(testContext(t), "k", "v")
			if err != nil {
				t.Fatal(err)
			}
			revisions = append(revisions, r.Header.Revision)
			latest = append(latest, time.Now().Unix())
		}

		write()
		leader.Stop()
		c.AwaitLeader()
		testkit.Until(t, "the next second", func() bool { return time.Now().Unix() > latest[0] })
		write()
		launchAll(leader)

		var wantTimes []int64
		for _, m := range c.Members {
			r, err := lookup(m, &conclavepb.LookupRequest{Time: latest[0], Revisions: revisions})
			if err != nil {
				t.Fatal(err)
			}
			if wantTimes == nil {
				wantTimes = r.GetTimes()
			}
			if !slices.Equal(r.GetTimes(), wantTimes) || r.GetRevision() != revisions[0] {
				t.Errorf("%s: %v, want revision %d and the times %v", m.Name, r, revisions[0], wantTimes)
			}
		}

		for i, second := range wantTimes {
			if second < earliest[i] || second > latest[i] {
				t.Errorf("revision %d has the time %d, want %d to %d", revisions[i], second, earliest[i], latest[i])
			}
		}

		if _, err := lookup(follower, &conclavepb.LookupRequest{Revisions: make([]int64, timeline.MaxRevisions+1)}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("too many revisions: %v", err)
		}
	})
}
