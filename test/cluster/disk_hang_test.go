//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// hungExitTimeout is how long a member may take to give up on its disk. It waits for a minute.
const hungExitTimeout = 90 * time.Second

// The leader's disk hangs. Another member takes over and writes continue. The stuck member fails its liveness
// check, and exits with one line that names the disk. It rejoins once the disk works.
func TestDiskRoot_leaderHangs(t *testing.T) {
	t.Parallel()
	g := startDisks(t, conclave)
	l := g.StartLoad(lightLoadPause)

	for round := range *diskHangs {
		stuck := g.AwaitLeader()
		l.AwaitWrite(t, outageLimit)
		g.diskCommand(stuck, "hang", "sync")
		t.Logf("round %d: next write %v after the hang", round, l.AwaitWrite(t, outageLimit).Round(time.Millisecond))
		g.AwaitLeader(g.Others(stuck)...)

		testkit.UntilNoError(t, serveTimeout, stuck.Name+" to fail its liveness check", func() error { return checkLivezFails(stuck) })
		if !stuck.Proc.Running() {
			t.Errorf("%s did not fail its liveness check before it exited", stuck.Name)
		}
		stuck.Proc.AwaitExit(hungExitTimeout)
		awaitRefusal(t, stuck.Proc, stuck.DataDir, "disk")
		restartAfterFault(t, g, l, stuck)
	}

	l.Stop()
	wantSameOnDisk(t, g.group)
}

// A hung disk on a follower does not affect the other members.
func TestDiskRoot_followerHangs(t *testing.T) {
	testkit.SkipSlow(t, "waits a minute for the member to exit")
	t.Parallel()
	g := startDisks(t, conclave)
	l := g.StartLoad(lightLoadPause)
	leader := g.AwaitLeader()
	stuck := g.other(leader)

	g.diskCommand(stuck, "hang", "sync")
	l.AwaitWrite(t, outageLimit)
	stuck.Proc.AwaitExit(hungExitTimeout)
	awaitRefusal(t, stuck.Proc, stuck.DataDir, "disk")
	if now := g.AwaitLeader(); now != leader {
		t.Errorf("the leader is %s, was %s, although only %s had a fault", now.Name, leader.Name, stuck.Name)
	}

	restartAfterFault(t, g, l, stuck)
	l.Stop()
	wantSameOnDisk(t, g.group)
}

// The disk hangs so hard that the process cannot exit, and its connections stay open but silent. The other members
// must not wait for it.
func TestDiskRoot_leaderHangsAndCannotEnd(t *testing.T) {
	testkit.SkipSlow(t, "waits a minute for the member to exit")
	t.Parallel()
	g := startDisks(t, conclave)
	l := g.StartLoad(lightLoadPause)
	stuck := g.AwaitLeader()
	l.AwaitWrite(t, outageLimit)

	g.diskCommand(stuck, "hang-hard", "sync")
	t.Logf("next write %v after the hang", l.AwaitWrite(t, outageLimit).Round(time.Millisecond))
	stuck.Proc.AwaitOutput(hungExitTimeout, "Error: ")
	l.AwaitWrite(t, outageLimit)

	g.diskCommand(stuck, "release")
	awaitRefusal(t, stuck.Proc, stuck.DataDir, "disk")
	restartAfterFault(t, g, l, stuck)
	l.Stop()
	wantSameOnDisk(t, g.group)
}

// checkLivezFails returns an error unless /livez reports a failure.
func checkLivezFails(m *member) error {
	client := http.Client{Timeout: time.Second}
	resp, err := client.Get(m.ClientURL() + "/livez")
	if err != nil {
		return fmt.Errorf("/livez does not answer: %w", err) // the process has exited
	}
	resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return errors.New("/livez says 200")
	}
	return nil
}
