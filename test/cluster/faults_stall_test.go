package cluster_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// termOfPut writes through a member, repeating that until it succeeds, and returns the member's term.
func termOfPut(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) (term uint64) {
	t.Helper()
	cl := dialer(t, c)(m.ClientURL)
	testkit.UntilNoError(t, time.Minute, "a put", func() error {
		resp, err := cl.Put(testContext(t), "k", "v")
		if err == nil {
			term = resp.Header.RaftTerm
		}
		return err
	})
	return term
}

// startPut sends a put that the test expects to be blocked.
func startPut(t *testing.T, c *testcluster.Cluster, m *testcluster.Member) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := dialer(t, c)(m.ClientURL).Put(ctx, "blocked", "v"); err == nil {
		t.Fatal("the put was not blocked")
	}
}

// passesLiveness reports whether both Kubernetes and systemd would keep a member running.
func passesLiveness(t *testing.T, m *testcluster.Member) bool {
	t.Helper()
	resp, err := testcluster.HTTPClient(t, nil).Get(m.ClientURL + "/livez")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK && m.Daemon.Alive(t.Context())
}

func TestStall_ofAllMembersStopsNone(t *testing.T) {
	for name, tc := range map[string]struct {
		members int
		pause   time.Duration
	}{
		"short":      {3, 700 * time.Millisecond},
		"long":       {3, 2 * time.Minute},
		"one member": {1, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, tc.members, testcluster.Options{})
				term := termOfPut(t, c, c.Members[0])

				resumed := time.Now().Add(tc.pause)
				for _, m := range c.Members {
					m.PauseSyncs(tc.pause)
				}
				for time.Now().Before(resumed) {
					for _, m := range c.Members {
						startPut(t, c, m)
						if !passesLiveness(t, m) {
							t.Fatalf("%s would be restarted", m.Name)
						}
					}
					time.Sleep(min(5*time.Second, time.Until(resumed)))
				}

				for _, m := range c.Members {
					if got := termOfPut(t, c, m); got != term {
						t.Errorf("%s went from term %d to %d", m.Name, term, got)
					}
				}
				if took := time.Since(resumed); took > time.Second {
					t.Errorf("writes resumed %v after the disks", took)
				}
			})
		})
	}
}

func TestStall_ofTheLeaderReplacesAndStopsIt(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		i := c.AwaitLeader()
		leader := c.Members[i]

		start := time.Now()
		leader.PauseSyncs(62 * time.Second)
		termOfPut(t, c, c.Members[(i+1)%3])
		if took := time.Since(start); took > 700*time.Millisecond {
			t.Errorf("the next write took %v", took)
		}

		time.Sleep(time.Second)
		if passesLiveness(t, leader) {
			t.Error("the liveness probe succeeds")
		}

		time.Sleep(50 * time.Second)
		if leader.AwaitExit() == nil {
			t.Error("the member exited without an error")
		}
	})
}

// A job that takes snapshots of volumes pauses one disk after the other.
func TestStall_ofOneMemberAfterAnotherStopsNone(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const pause = 50 * time.Second
		c := testcluster.Start(t, 3, testcluster.Options{})
		for i, m := range c.Members {
			start := time.Now()
			m.PauseSyncs(pause)
			termOfPut(t, c, c.Members[(i+1)%3])
			if took := time.Since(start); took > time.Second {
				t.Errorf("a write took %v while the disk of %s paused", took, m.Name)
			}

			time.Sleep(pause + time.Second)
			termOfPut(t, c, m)
		}
	})
}

func TestSlowSyncs_oneElectionReplacesTheLeader(t *testing.T) {
	const ms = time.Millisecond
	for name, syncs := range map[string][2]time.Duration{
		"both followers": {400 * ms, 400 * ms},
		"the first":      {400 * ms, 0},
		"the second":     {0, 400 * ms},
		"very slow":      {900 * ms, 900 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.Start(t, 3, testcluster.Options{})
				c.SetLinks(memnet.Link{Latency: 10 * ms})
				leader := c.AwaitLeader()
				var term uint64
				for i, sync := range syncs {
					follower := c.Members[(leader+1+i)%3]
					follower.SlowSyncs(sync)
					for range 3 {
						term = termOfPut(t, c, follower)
					}
				}

				c.Isolate(leader)
				if got := termOfPut(t, c, c.Members[(leader+1)%3]); got != term+1 {
					t.Errorf("%d elections", got-term)
				}
			})
		})
	}
}

// If the hung member exited, the others would reject writes until somebody restarts it.
func TestStall_besideAFullDiskStopsNone(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 3, testcluster.Options{})
		i := c.AwaitLeader()
		leader := c.Members[i]
		c.Members[(i+1)%3].SetFreeSpace(littleSpace)
		time.Sleep(spaceDetectionTimeout)

		start := time.Now()
		leader.PauseSyncs(2 * time.Minute)
		termOfPut(t, c, c.Members[(i+2)%3])
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("the next write took %v", took)
		}

		time.Sleep(105 * time.Second)
		if !passesLiveness(t, leader) {
			t.Error("the member would be restarted")
		}

		time.Sleep(30 * time.Second)
		wantSpaceAlarms(t, 0, c.Members...)
	})
}

func wantOverview(t *testing.T, m *testcluster.Member, text string) {
	t.Helper()
	if _, out := post(t, nil, m.ClientURL, "/v3/conclave/overview/show", "", "{}"); !strings.Contains(out, text) {
		t.Errorf("the overview lacks %q: %s", text, out)
	}
}

func TestSlowSyncs_statusNamesTheDisksBetweenSyncs(t *testing.T) {
	for syncTime, want := range map[time.Duration]string{
		900 * time.Millisecond: "the disk is slow",
		3 * time.Second:        "writes wait for the stalled disks",
	} {
		testcluster.Run(t, func(t *testing.T) {
			c := testcluster.Start(t, 3, testcluster.Options{})
			leader := c.Members[c.AwaitLeader()]
			for _, m := range c.Members {
				m.SlowSyncs(syncTime)
			}
			for range 3 {
				termOfPut(t, c, leader)
			}
			time.Sleep(time.Second)
			wantOverview(t, leader, want)

			for _, m := range c.Members {
				m.SlowSyncs(0)
			}
			time.Sleep(15 * time.Second)
			wantOverview(t, leader, "Healthy")
		})
	}
}
