package member

import (
	"errors"
	"testing"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func specWithRight(right string) *wanted.State {
	return &wanted.State{Roles: []wanted.Role{{Name: "team", Rights: []string{right}}}}
}

func TestAdminRights_refusedBeforeTheirLevel(t *testing.T) {
	parallelUnlessShort(t)
	m := newFixtures(t, 1)[0]
	m.cfg.Level = feature.AdminRights - 1
	m.start(t)
	testkit.Until(t, "the cluster is open", func() bool { return isOpen(m.View()) })

	ctx := testContext(t)
	if _, err := m.Apply(ctx, specWithRight(auth.Backup), false, false); err != nil {
		t.Fatal(err)
	}
	revision := m.AuthView().Revision()

	for _, right := range []string{auth.Operate, auth.Audit} {
		if _, err := m.RoleGrantRight(ctx, &conclavepb.GrantRightRequest{Role: "team", Right: right}); !errors.Is(err, auth.ErrRightNeedsUpgrade) {
			t.Errorf("granting %s: %v", right, err)
		}
		for _, dryRun := range []bool{true, false} {
			if _, err := m.Apply(ctx, specWithRight(right), false, dryRun); !errors.Is(err, auth.ErrRightNeedsUpgrade) {
				t.Errorf("applying %s, dry run %t: %v", right, dryRun, err)
			}
		}
	}
	if m.AuthView().Revision() != revision {
		t.Error("a refused request changed the roles")
	}
}

// The first state is committed together with the level, so the level that counts is not yet the cluster's.
func TestAdminRights_inTheFirstState(t *testing.T) {
	parallelUnlessShort(t)
	m := newFixtures(t, 1)[0]
	m.cfg.First = specWithRight(auth.Operate)
	m.start(t)
	testkit.Until(t, "the first state", func() bool { return m.AuthView().Role("team") != nil })

	if _, err := m.plan(testContext(t), specWithRight(auth.Audit), false, feature.AdminRights-1); !errors.Is(err, auth.ErrRightNeedsUpgrade) {
		t.Errorf("for founders of the previous release: %v", err)
	}
}
