package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// flipInLog flips a bit in the first occurrence of a text in the files of a member's log.
func flipInLog(t *testing.T, m *testcluster.Member, text string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(m.Dir, "member", "wal", "*"))
	for _, name := range names {
		content, _ := os.ReadFile(name) // one may be a directory
		at := bytes.Index(content, []byte(text))
		if at < 0 {
			continue
		}

		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if _, err := file.WriteAt([]byte{content[at] ^ 1}, int64(at)); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("the log of %s does not have %q", m.Name, text)
}

// A member repairs a damaged entry and a damaged vote when it starts, with peers or without.
func TestLogRepair_atStart(t *testing.T) {
	for name, size := range map[string]int{"alone": 1, "withPeers": 3} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				log := new(testkit.Buffer)
				c := testcluster.Start(t, size, testcluster.Options{Log: log})
				m := c.Members[(c.AwaitLeader()+1)%size]
				putThrough(t, client(t, m.ClientURL), "k", "amount=1000")

				for _, damage := range []struct{ text, kind string }{{"amount=1000", "log"}, {"CurrentTerm", "vote"}} {
					m.Stop()
					flipInLog(t, m, damage.text)
					launchAll(m)
					got, err := client(t, m.ClientURL).Get(testContext(t), "k")
					if err != nil || string(got.Kvs[0].Value) != "amount=1000" || log.Count("repaired damaged data", `"kind":"`+damage.kind) != 1 {
						t.Fatalf("%s: %v, %v", damage.kind, got, err)
					}
				}

				if n := log.Count("readmit"); n > 0 {
					t.Errorf("%d lines advise replacing the member", n)
				}
				awaitEqualHistory(t, c)
			})
		})
	}
}

// The scrub of a running member repairs its vote and a recent entry from memory. For an entry that
// is no longer in memory, it truncates the log.
func TestLogRepair_whileRunning(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 1, testcluster.Options{Log: log, Configure: func(_ int, cfg *daemon.Config) { cfg.ScrubInterval = 100 * time.Millisecond }})
		m := c.Members[0]
		put := func(value string) {
			t.Helper()
			putThrough(t, client(t, m.ClientURL), value, value)
		}

		put("before the restart")
		m.Stop()
		launchAll(m)
		put("in memory")

		for _, damage := range []struct{ text, repair string }{
			{"in memory", "from its intact entries and from memory"}, {"before the restart", "truncated the log"}, {"CurrentTerm", "log-meta"},
		} {
			flipInLog(t, m, damage.text)
			testkit.Until(t, "the repair of "+damage.text, func() bool { return log.Count("repaired damaged data", damage.repair) == 1 })
			put("after " + damage.repair)
		}

		if n := log.Count("stopping this member for a repair"); n > 0 {
			t.Errorf("the member stopped %d times", n)
		}
	})
}
