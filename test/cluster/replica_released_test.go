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
	g := newGroup(t, 1, false)
	g.Program = released.Latest.Binary(t)
	g.Launch()
	g.AwaitReady()

	leader := g.Members[0]
	m := g.Add()
	voter := leader.Client()
	retryChange(t, "add a learner", func(ctx context.Context) error {
		return errorOf(voter.MemberAddAsLearner(ctx, []string{m.PeerURL()}))
	})

	g.Program = conclave
	m.Launch("--initial-cluster-state", "existing", "--serve-as-learner")
	m.AwaitReady()
	for _, command := range [][]string{{"endpoint", "health"}, {"get", "k"}} {
		if out, err := m.Ctl(conclave, command...); err != nil {
			t.Errorf("%v: %v %s", command, err, out)
		}
	}

	setUpUsers(t, voter)
	root := userClient(t, "root", leader.ClientURL())
	alice := userClient(t, "alice", m.ClientURL())
	checkPermissionsEnforced(t, root, alice)

	leader.Proc.Stop()
	wantReadsFail(t, alice, "a/1")
}
