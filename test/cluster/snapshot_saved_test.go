package cluster_test

import (
	"io"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A member reports how long ago somebody last saved a snapshot of it.
func TestSnapshot_lastOneIsKnown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 1, testcluster.Options{})
		client := dialer(t, c)(c.Members[0].ClientURL)

		// The member reports an age, measured at some point between request and response.
		saved := func() (earliest, latest time.Time) {
			t.Helper()
			asked := time.Now()
			r, err := conclavepb.NewDebugClient(client.ActiveConnection()).Raft(testContext(t), &conclavepb.RaftReportRequest{})
			if err != nil {
				t.Fatal(err)
			}
			age := time.Duration(r.UnsavedSeconds * float64(time.Second))
			return asked.Add(-age), time.Now().Add(-age)
		}

		before := time.Now()
		if earliest, _ := saved(); !earliest.Before(before) {
			t.Errorf("no snapshot was saved, but the member reports one at %v", earliest)
		}

		snapshot, err := client.Snapshot(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, snapshot); err != nil {
			t.Fatal(err)
		}
		_ = snapshot.Close()

		testkit.Until(t, "the snapshot to count", func() bool {
			_, latest := saved()
			return !latest.Before(before)
		})
	})
}
