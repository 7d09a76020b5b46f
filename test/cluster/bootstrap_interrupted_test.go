//go:build interop

package cluster_test

import (
	"context"
	"os"
	"testing"
)

// formingStages are the log messages that mark the stages of forming a cluster.
var formingStages = []string{
	"found the initial members", "established connection with peer", "replayed the log",
	"entering follower state", "issued this member's certificates", "ready to serve client requests",
}

// If one or all members are killed at any stage of the first start, a restart is enough to recover.
func TestForming_interrupted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		victims int
	}{{"one", 1}, {"all", 3}} {
		for _, moment := range formingStages {
			t.Run(c.name+" "+moment, func(t *testing.T) {
				g := newGroup(t, 3, true)
				g.Launch()
				g.Members[0].Proc.AwaitOutput(serveTimeout, moment)

				for _, m := range g.Members[:c.victims] {
					m.Proc.Kill()
				}
				for _, m := range g.Members[:c.victims] {
					m.Launch()
				}

				g.AwaitReady()
				wantSameMemberList(g)
			})
		}
	}
}

// If a start is interrupted before it agrees on a plan with any peer, a later start can reuse the directory, even
// with a different plan.
func TestForming_abandoned(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	first := g.Members[0]
	first.Launch().AwaitOutput(serveTimeout, "found the initial members")
	first.Proc.Kill()

	alone := newGroup(t, 1, true)
	m := alone.Members[0]
	if err := os.Rename(first.DataDir, m.DataDir); err != nil {
		t.Fatal(err)
	}
	m.Launch()
	m.AwaitReady()

	ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
	defer cancel()
	if _, err := m.Client().Put(ctx, "k", "v"); err != nil {
		t.Error(err)
	}
}
