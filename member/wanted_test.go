package member

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
)

func specOfRoles(n int) *wanted.State {
	want := &wanted.State{}
	for i := range n {
		want.Roles = append(want.Roles, wanted.Role{Name: fmt.Sprint("role-", i)})
	}
	return want
}

// Requests are authorized by a published view, so no view may have only some of the steps.
func TestApply_noStateBetweenSteps(t *testing.T) {
	parallelUnlessShort(t)
	leader, follower := leaderAndFollower(t, startSteadyCluster(t, 3))
	ctx := testContext(t)

	var clients sync.WaitGroup
	defer clients.Wait()
	for _, m := range []*fixture{leader, follower, follower} { // the follower's puts can share the steps' batch
		clients.Go(func() {
			roles := 0
			for roles == 0 {
				if _, err := m.Put(ctx, &pb.PutRequest{Key: []byte("k")}); err != nil {
					t.Error(err)
					return
				}
				roles = len(m.AuthView().Roles())
			}
			if roles != maxStepsPerEntry {
				t.Errorf("a client saw %d of %d roles", roles, maxStepsPerEntry)
			}
		})
	}

	if _, err := follower.Apply(ctx, specOfRoles(maxStepsPerEntry), false, false); err != nil {
		t.Fatal(err)
	}
}

func TestApply_moreStepsThanOneEntry(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 1)[0]
	const roles = 2*maxStepsPerEntry + 1
	steps, err := m.Apply(testContext(t), specOfRoles(roles), false, false)
	if added := len(m.AuthView().Roles()); err != nil || len(steps) != roles || added != roles {
		t.Errorf("%d steps added %d roles, want %d: %v", len(steps), added, roles, err)
	}

	large := wanted.Step{Request: &pb.AuthRoleRevokePermissionRequest{Key: make([]byte, maxStepBytesPerEntry)}}
	if n := stepsInNextEntry([]wanted.Step{large, large}); n != 1 {
		t.Errorf("an entry has %d large steps, want 1", n)
	}
}

func TestApplyAtomically_reportsEachStep(t *testing.T) {
	parallelUnlessShort(t)
	m := startCluster(t, 1)[0]
	taken, err := m.applyAtomically(testContext(t), []wanted.Step{
		{Text: "first", Request: &pb.AuthRoleAddRequest{Name: "a"}},
		{Text: "repeated", Request: &pb.AuthRoleAddRequest{Name: "a"}},
		{Text: "last", Request: &pb.AuthRoleAddRequest{Name: "b"}},
	})
	if !errors.Is(err, auth.ErrRoleExists) || !strings.HasPrefix(err.Error(), "repeated: ") {
		t.Errorf("error: %v", err)
	}
	if !slices.Equal(taken, []string{"first", "last"}) {
		t.Errorf("taken: %q", taken)
	}
}
