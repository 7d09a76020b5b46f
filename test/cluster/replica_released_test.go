//go:build interop

package cluster_test

import (
	"context"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

// A replica needs nothing new from the leader.
func TestReplica_releasedLeader(t *testing.T) {
	t.Parallel()
	released.Each(t, func(t *testing.T, r released.Release) {
		g := newGroup(t, 1, false)
		g.program = r.Binary(t)
		g.launch()
		g.serve()
		leader, m := g.members[0], g.layOut()
		voter := leader.dial()
		until(t, "add a learner", func(ctx context.Context) error {
			return second(voter.MemberAddAsLearner(ctx, []string{m.peerURL()}))
		})
		g.program = conclave
		m.launch("--initial-cluster-state", "existing", "--serve-as-learner")
		m.serves()
		for _, command := range [][]string{{"endpoint", "health"}, {"get", "k"}} {
			if out, err := m.ctl(conclave, command...); err != nil {
				t.Errorf("%v: %v %s", command, err, out)
			}
		}
		setUpUsers(t, voter)
		root, alice := userClient(t, "root", leader.clientURL()), userClient(t, "alice", m.clientURL())
		enforcesPermissions(t, root, alice)
		leader.proc.stop()
		readsFail(t, alice, "a/1")
	})
}
