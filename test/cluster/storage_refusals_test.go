package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A member has lost its log, and its database cannot prove that. It needs its vote repaired too.
func TestRebuild_logAndDatabaseLost(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Log: log})
		m := c.Members[(c.AwaitLeader()+1)%3]
		wal := filepath.Join(m.Dir, "member", "wal")
		for i, size := range []int64{3 * 4096, 0} {
			m.Stop()
			if err := errors.Join(os.RemoveAll(wal), os.MkdirAll(filepath.Join(wal, "lost+found"), 0o700), os.Truncate(databaseOf(m), size)); err != nil {
				t.Fatal(err)
			}
			launchAll(m)
			if n := log.Count("repaired damaged data", `"kind":"vote"`); n != i+1 {
				t.Errorf("database of %d bytes: %d repairs of the vote", size, n)
			}
			awaitEqualHistory(t, c)
		}
	})
}

// A member in the repair stage sends no data to a removed one. A member that has diverged is not repaired, even if
// the record of that is lost with its vote.
func TestRebuild_removedAndDiverged(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Log: log})
		leader := c.AwaitLeader()
		m := c.Members[leader]
		removed := c.Members[(leader+1)%3]
		id := removed.Daemon.ID()
		cli := client(t, m.ClientURL)

		removed.Stop()
		testkit.Until(t, "the removal", func() bool { _, err := cli.MemberRemove(testContext(t), id); return err == nil })

		c.Stop()
		flipInLog(t, m, "CurrentTerm")
		m.Launch()
		testkit.Until(t, "the repair stage", func() bool { return log.Count("found damaged data") > 0 })
		removed.Launch()
		testkit.Until(t, "the removed member to be refused", func() bool { return log.Count(`"log-of":"`+removed.Name, "was removed from the cluster") > 0 })

		c.Stop()
		dir := datadir.At(m.Dir, "")
		identity, _, err := dir.Load()
		identity.Diverged = true
		if err := errors.Join(err, dir.Save(identity)); err != nil {
			t.Fatal(err)
		}

		m.Launch()
		if err := m.AwaitExit(); err == nil || !strings.Contains(err.Error(), "diverged") || !strings.Contains(err.Error(), "Keep this data directory") {
			t.Errorf("the diverged member: %v", err)
		}
	})
}
