//go:build interop

package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// A member that has fallen too far behind gets a snapshot from a leader of another version.
func TestReleased_installs(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	for name, c := range map[string]struct{ sender, receiver string }{
		"from released to today's": {old, conclave},
		"from today's to released": {conclave, old},
	} {
		t.Run(name, func(t *testing.T) {
			shortLogFlags := []string{"--snapshot-count", "100", "--snapshot-catchup-entries", "10"}
			g := newGroup(t, 3, false)
			lagging := g.Members[2]
			for _, m := range g.Members {
				g.Program = c.sender
				if m == lagging {
					g.Program = c.receiver
				}
				m.Launch(shortLogFlags...)
			}
			g.AwaitReady()

			lagging.Proc.Stop()
			client := g.Client(g.Members[:2]...)
			value := strings.Repeat("x", 20<<10)
			for i := range 500 {
				if _, err := client.Put(t.Context(), fmt.Sprint("key", i), value); err != nil {
					t.Fatal(err)
				}
			}
			awaitTruncation(g.Members[:2])

			g.Program = c.receiver
			lagging.Launch(shortLogFlags...)
			lagging.AwaitReady()
			if !strings.Contains(lagging.Proc.Output(), "installed a snapshot from the leader") {
				t.Error("the member caught up without a snapshot install, so the test proves nothing")
			}

			if out, err := lagging.Ctl(conclave, "--command-timeout", "1m", "endpoint", "hashkv", "--cluster"); err != nil {
				t.Errorf("%v %s", err, out)
			}
			if got, err := lagging.Client().Get(t.Context(), "key499"); err != nil || len(got.Kvs) != 1 {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}
