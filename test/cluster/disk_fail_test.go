//go:build interop

package cluster_test

import "testing"

// A failed write or sync makes the process exit, because memory and disk may now differ. It prints one line that
// names the file or directory, and the other members continue. Once the disk works again, without its unsynced
// data, the member rejoins.
func TestDiskRoot_errorEndsTheProcess(t *testing.T) {
	t.Parallel()
	random := seededRand(t)
	g := startDisks(t, conclave, "-forget")
	l := g.StartLoad(lightLoadPause) // each error strikes a write in flight

	for _, c := range []struct {
		name, kind, below string
		leader            bool
	}{
		{"logWriteOfLeader", "write", "data/member/wal", true},
		{"logSyncOfLeader", "sync", "data/member/wal", true},
		{"logWriteOfFollower", "write", "data/member/wal", false},
		{"stateWriteOfLeader", "write", "data/member/snap", true},
		{"stateSyncOfFollower", "sync", "data/member/snap", false},
	} {
		failing := g.AwaitLeader()
		if !c.leader {
			failing = g.other(failing)
		}

		t.Logf("%s: %s", c.name, failing.Name)
		l.AwaitWrite(t, outageLimit)
		g.diskCommand(failing, "fail", c.kind, "EIO", 1, c.below)
		awaitRefusal(t, failing.Proc, failing.DataDir, "input/output error")
		l.AwaitWrite(t, outageLimit)

		g.crashDisk(failing, random)
		restartAfterFault(t, g, l, failing)
		if t.Failed() {
			t.FailNow()
		}
	}

	l.Stop()
	wantSameOnDisk(t, g.group)
}
