package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// Members that replay their logs have checksums again, although a voter is down.
func TestRebuild_keepsChecksums(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Log: log})
		putThrough(t, client(t, c.Members[0].ClientURL), "k", "v")

		c.Stop()
		// Truncate one database to its two meta pages, and delete another.
		if err := errors.Join(os.Truncate(databaseOf(c.Members[0]), 2*4096), os.Remove(databaseOf(c.Members[1]))); err != nil {
			t.Fatal(err)
		}

		for _, m := range c.Members[:2] {
			m.Launch()
		}
		for _, m := range c.Members[:2] {
			m.AwaitReady()
			cli := client(t, m.ClientURL)
			if got, err := cli.Get(testContext(t), "k"); err != nil || len(got.Kvs) != 1 || !integrityOf(t, cli).GetChecksums() {
				t.Errorf("%s: %v, %v, %v", m.Name, got, err, integrityOf(t, cli))
			}
		}

		if n := log.Count("added checksums"); n > 0 {
			t.Errorf("%d databases were created without checksums", n)
		}
	})
}

// A member refuses a removed one even if its database is unreadable.
func TestRebuild_refusesRemovedMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		log := new(testkit.Buffer)
		c := testcluster.Start(t, 3, testcluster.Options{Log: log, Configure: func(i int, cfg *daemon.Config) {
			shortLog(i, cfg)
			cfg.StrictReconfigCheck = false
		}})
		m := c.Members[0]
		removed := c.Members[2]
		cli := client(t, m.ClientURL)
		id := removed.Daemon.ID()
		writeUntilTruncated(t, c, log, func(key string) error { _, err := cli.Put(testContext(t), key, "v"); return err })

		removed.Stop()
		testkit.UntilNoError(t, time.Minute, "the removal", func() error {
			_, err := cli.MemberRemove(testContext(t), id)
			if raw, _ := os.ReadFile(filepath.Join(m.Dir, "member", "identity.json")); !strings.Contains(string(raw), "former_members") {
				return errors.Join(err, errors.New("it is not recorded"))
			}
			return nil
		})

		c.Stop()
		if err := os.Truncate(databaseOf(m), 2*4096); err != nil {
			t.Fatal(err)
		}
		m.Launch()
		testkit.Until(t, "the repair stage", func() bool { return log.Count("not serving clients until it is repaired") > 0 })

		removalLogs := func() int { return log.Count(`"log-of":"`+removed.Name, "removed from the cluster") }
		removed.Launch()
		testkit.Until(t, "the refusal", func() bool { return removalLogs() > 0 })
		_ = removed.Shutdown() // it may have stopped already
	})
}
