package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A member accepts clients only once it has caught up. Its log may end with acknowledged entries that no later
// entry shows to be committed, and a serializable read must not return an older state than an earlier response.
func TestMember_readyMeansCaughtUp(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		m := c.Members[0]
		for round := range 3 {
			for i := range 3 {
				putThrough(t, client(t, m.ClientURL), "k", fmt.Sprint(round, i))
			}
			before, _, err := m.Daemon.HashKV()
			if err != nil {
				t.Fatal(err)
			}

			m.Stop()
			// After a crash the state file lags behind the log. Deleting it is the extreme case.
			if err := os.Remove(filepath.Join(m.Dir, "member", "snap", "db")); err != nil {
				t.Fatal(err)
			}

			launchAll(m)
			after, _, err := m.Daemon.HashKV()
			if err != nil {
				t.Fatal(err)
			}
			if after < before {
				t.Fatalf("the member serves at revision %d, but clients saw %d before", after, before)
			}
		}
	})
}
