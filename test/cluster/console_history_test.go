package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/memnet"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// The history that one member returns includes the requests that another one served.
func TestConsole_historyCoversAllMembers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.Start(t, 2, testcluster.Options{Secure: true})
		c.SetLinks(memnet.Link{Latency: time.Millisecond}) // so that requests have a duration

		root := c.ClientTLS("root")
		for _, path := range []string{"/v3/kv/put", "/v3/kv/range"} {
			if code, out := post(t, root, c.Members[1].ClientURL, path, "", `{"key":"YQ=="}`); code != http.StatusOK {
				t.Fatalf("%s: %d %s", path, code, out)
			}
		}

		testkit.UntilNoError(t, time.Minute, "a read and a write in the history", func() error {
			_, out := post(t, root, c.Members[0].ClientURL, "/v3/conclave/overview/show", "", `{"history":true}`)
			var o conclavepb.OverviewResponse
			if err := protojson.Unmarshal([]byte(out), &o); err != nil {
				return err
			}

			var reads, writes bool
			for _, p := range o.GetHistory().GetPoints() {
				reads = reads || (p.GetReadsPerSecond() > 0 && p.GetReadSeconds() > 0)
				writes = writes || (p.GetWritesPerSecond() > 0 && p.GetWriteSeconds() > 0 && p.GetDbSize() > 0)
			}
			if !reads || !writes || o.GetStatus().GetHeadline() == "" {
				return fmt.Errorf("history %v, status %v", o.GetHistory(), o.GetStatus())
			}
			return nil
		})

		if _, out := post(t, root, c.Members[0].ClientURL, "/v3/conclave/overview/show", "", "{}"); strings.Contains(out, `"history"`) {
			t.Errorf("a history that was not requested: %s", out)
		}
	})
}
