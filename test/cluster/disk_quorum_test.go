package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

const (
	littleSpace, ampleSpace = 100 << 20, 100 << 30
	// The longest times until members notice a change of disk space, and until they clear their alarms.
	spaceDetectionTimeout, alarmClearTimeout = 6 * time.Second, 15 * time.Second
)

// wantSpaceAlarms checks the number of alarms, and that each member accepts a put only if there is none.
func wantSpaceAlarms(t *testing.T, alarms int, members ...*testcluster.Member) {
	t.Helper()
	var want error
	if alarms > 0 {
		want = rpctypes.ErrNoSpace
	}

	for _, m := range members {
		cl := client(t, m.ClientURL)
		if _, err := cl.Put(testContext(t), "k", "v"); !errors.Is(err, want) {
			t.Fatalf("a put through %s: %v, want %v", m.Name, err, want)
		}
		if list, err := cl.AlarmList(testContext(t)); err != nil || len(list.Alarms) != alarms {
			t.Fatalf("the alarms of %s: %v, %v, want %d", m.Name, list, err, alarms)
		}
	}
}

func TestFullDisks_stopWritesOnlyWithoutAQuorum(t *testing.T) {
	for voters, tolerated := range map[int]int{1: 0, 2: 0, 3: 1, 4: 1, 5: 2} {
		testcluster.Run(t, func(t *testing.T) {
			c := testcluster.Start(t, voters, testcluster.Options{})
			for _, m := range c.Members[:tolerated] {
				m.SetFreeSpace(littleSpace)
			}
			time.Sleep(spaceDetectionTimeout)
			wantSpaceAlarms(t, 0, c.Members...)

			c.Members[tolerated].SetFreeSpace(littleSpace)
			time.Sleep(spaceDetectionTimeout)
			wantSpaceAlarms(t, tolerated+1, c.Members...)

			c.Members[0].SetFreeSpace(ampleSpace)
			time.Sleep(alarmClearTimeout)
			wantSpaceAlarms(t, 0, c.Members...)
		})
	}
}

// Large writes use up the remaining space in about a second, so they must stop sooner, through any member.
func TestFullDisks_stopWritesQuickly(t *testing.T) {
	const leader, follower, otherFollower = 0, 1, 2
	for name, tc := range map[string]struct {
		through    int
		full, down []int
	}{
		"through a member with space": {through: leader, full: []int{follower, otherFollower}},
		"through a full member":       {through: follower, full: []int{follower, otherFollower}},
		"one full and one down":       {through: follower, full: []int{follower}, down: []int{otherFollower}},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{})
				first := c.AwaitLeader()
				members := slices.Concat(c.Members[first:], c.Members[:first])
				cl := client(t, members[tc.through].ClientURL)
				for _, i := range tc.down {
					members[i].Stop()
				}
				setFreeSpace := func(bytes int64) {
					for _, i := range tc.full {
						members[i].SetFreeSpace(bytes)
					}
				}

				// Each round meets the periodic checks in another phase.
				for round := range 5 {
					setFreeSpace(2 * littleSpace)
					time.Sleep(alarmClearTimeout)
					testkit.Must(t, putFor(t, cl, time.Second+time.Duration(round)*170*time.Millisecond))

					setFreeSpace(littleSpace)
					if err := putFor(t, cl, 700*time.Millisecond); !errors.Is(err, rpctypes.ErrNoSpace) {
						t.Fatalf("round %d: the last put: %v, want %v", round, err, rpctypes.ErrNoSpace)
					}
				}
			})
		})
	}
}

// putFor puts a key repeatedly for a duration, or until the first error.
func putFor(t *testing.T, cl *clientv3.Client, d time.Duration) error {
	for start := time.Now(); time.Since(start) < d; time.Sleep(50 * time.Millisecond) {
		if _, err := cl.Put(testContext(t), "k", "v"); err != nil {
			return err
		}
	}
	return nil
}

func TestFullDisks_leaderHandsOver(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		full := c.Members[c.AwaitLeader()]
		full.SetFreeSpace(littleSpace)
		time.Sleep(spaceDetectionTimeout)

		leader := c.Members[c.AwaitLeader()]
		if leader == full {
			t.Fatal("the full member still leads")
		}
		wantSpaceAlarms(t, 0, c.Members...)
		awaitStatus(t, leader, "to count toward the quorum")

		cl := client(t, leader.ClientURL)
		status, err := client(t, full.ClientURL).Get(testContext(t), "k")
		testkit.Must(t, err)
		if _, err := cl.MoveLeader(testContext(t), status.Header.MemberId); !errors.Is(err, rpctypes.ErrBadLeaderTransferee) {
			t.Errorf("a transfer to the full member: %v", err)
		}
	})
}

func TestFullDisks_oneFullAndOneDown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		leader := c.AwaitLeader()
		full := c.Members[(leader+1)%3]
		down := c.Members[(leader+2)%3]
		full.SetFreeSpace(littleSpace)
		down.Stop()
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 1, c.Members[leader], full)

		launchAll(down)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 0, c.Members...)
	})
}

// What the full member can reach does not matter while the leader has a quorum with space.
func TestFullDisks_partitionedMemberRaisesNoAlarm(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		leader := c.AwaitLeader()
		full := (leader + 1) % 3
		other := (leader + 2) % 3
		c.Members[full].SetFreeSpace(littleSpace)
		c.Cut(full, other)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 0, c.Members...)

		c.Isolate(full)
		time.Sleep(spaceDetectionTimeout)
		c.Heal()
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 0, c.Members...)
	})
}

func TestFullDisks_learnerDoesNotCount(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		voter := c.Members[0]
		learner := addLearner(t, c)
		learner.SetFreeSpace(littleSpace)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 0, voter)

		learner.SetFreeSpace(ampleSpace)
		voter.SetFreeSpace(littleSpace)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 1, voter)
	})
}

func TestFullDisks_alarmOfAStoppedMemberIsCleared(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		leader := c.AwaitLeader()
		stopped := c.Members[(leader+1)%3]
		freed := c.Members[(leader+2)%3]
		stopped.SetFreeSpace(littleSpace)
		freed.SetFreeSpace(littleSpace)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 2, c.Members...)

		stopped.Stop()
		freed.SetFreeSpace(1 << 40)
		time.Sleep(spaceDetectionTimeout)
		wantSpaceAlarms(t, 0, c.Members[leader], freed)
	})
}
