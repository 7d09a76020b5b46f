//go:build interop

package cluster_test

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// The host of a removed member gets no advice to recover or to change its flags, even if it was down at the removal.
func TestRemoved_resetAndDoctor(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	g.Find = []string{"--initial-cluster", g.InitialCluster(), "--cluster-size", "3"}
	g.Launch()
	g.AwaitReady()

	first := g.Members[0]
	running := g.Members[1]
	stopped := g.Members[2]
	stopped.Proc.Stop()
	first.Retry("removed", conclave, "member", "remove", stopped.Name)
	first.Retry("removed", conclave, "member", "remove", running.Name)
	running.Proc.AwaitExit(serveTimeout)

	for _, m := range []*member{running, stopped} {
		for command, wrong := range map[string]string{"doctor": "use another directory", "reset": "conclave recover"} {
			out, _ := testproc.Try(g.Dir, "", append([]string{conclave, command}, m.Flags()...)...)
			if !strings.Contains(out, "removed from") || strings.Contains(out, wrong) {
				t.Errorf("%s on %s: %s", command, m.Name, out)
			}
		}
	}
}
