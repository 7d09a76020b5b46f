package restores_test

import (
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// If one host interprets the target time in another time zone, all hosts exit and report that interpretation.
func TestRestoreFrom_differentZones(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		s := &site{t: t, store: t.TempDir()}
		zones := []*time.Location{time.UTC, time.UTC, time.FixedZone("JST", 9*60*60)}
		s.Cluster = testcluster.New(t, len(zones), testcluster.Options{Configure: func(i int, c *daemon.Config) {
			c.RestoreFrom = s.store
			c.RestoreTo = "2020-01-01 10:41"
			c.Now = func() time.Time { return time.Now().In(zones[i]) }
		}})
		s.wantRefusal("as 2020-01-01T01:41:00Z", s.Members...)
	})
}
