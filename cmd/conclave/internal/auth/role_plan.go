package auth

import (
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// This file has the rules for an existing role that user add and role add share.

// checkRoleUnshared refuses steps that would change a role while these users have it.
func checkRoleUnshared(role string, users []string, steps []wanted.Step, remedy problem.Remedy) error {
	if len(users) == 0 || !slices.ContainsFunc(steps, changesRole) {
		return nil
	}
	return problem.New("role-shared", "role %q has other permissions, and changing it would affect %s", role, userList(users)).With(remedy)
}

// checkRoleHasNoMore refuses a role that is left from an earlier use of the same name. want may be nil.
func checkRoleHasNoMore(current *effect.State, want *wanted.Role) error {
	if !roleHasMore(current, want) {
		return nil
	}

	role := want.Name
	refusal := problem.New("role-exists", "role %q already exists, and allows more than you specified", role)
	refusal = refusal.With(problem.Do("to see what it allows").Run(withOperands([]string{"role", "get"}, role)...))
	if len(current.UsersOf(role)) == 0 {
		remedy := problem.Do("no user has that role. To delete it, before you repeat the command")
		refusal = refusal.With(remedy.Run(withOperands([]string{"role", "delete"}, role)...))
	}
	return refusal
}

// roleHasMore reports whether a role exists, and has something that the steps to want would not replace. want may be nil.
func roleHasMore(current *effect.State, want *wanted.Role) bool {
	if want == nil || current.Auth.Role(want.Name) == nil {
		return false
	}

	role := current.Auth.Role(want.Name)
	isOtherPermission := func(p *authpb.Permission) bool {
		return !slices.ContainsFunc(want.Permissions, func(requested *authpb.Permission) bool { return sameKeys(p, requested) })
	}
	isOtherRight := func(right string) bool { return !slices.Contains(want.Rights, right) }
	return slices.ContainsFunc(role.Permissions(), isOtherPermission) || slices.ContainsFunc(role.Rights(), isOtherRight)
}

// checkRoleUnchanged reads a role again after the steps that led to want, which may be nil. The steps are separate
// requests, so a simultaneous command for the same name can have added its own permissions between them.
func (r *stepRunner) checkRoleUnchanged(want *wanted.Role) error {
	if want == nil || len(r.taken) == 0 {
		return nil
	}

	current, err := preview.State(r.s, r.cl)
	if err != nil {
		return interrupted(fmt.Errorf("cannot read role %q again: %w", want.Name, err))
	}
	missing, err := planRole(current, want)
	if err != nil {
		return err
	}
	if len(missing) == 0 && !roleHasMore(current, want) {
		return nil
	}

	return problem.New("role-changed", "another command changed role %q at the same time, so it differs from what you specified", want.Name).With(
		problem.Do("see what it allows").Run(withOperands([]string{"role", "get"}, want.Name)...),
		problem.Then("correct it with role revoke-permission or role revoke-right, and repeat the command"),
	)
}

// planRole returns the steps that add what a role lacks.
func planRole(current *effect.State, want *wanted.Role) ([]wanted.Step, error) {
	return wanted.Plan(current.Auth, &wanted.State{Authentication: current.Auth.Enabled(), Roles: []wanted.Role{*want}}, false)
}

// userList names the first of some users, and counts the rest.
func userList(users []string) string {
	if len(users) == 1 {
		return fmt.Sprintf("user %q", users[0])
	}
	return fmt.Sprintf("user %q and %d more", users[0], len(users)-1)
}

func changesRole(step wanted.Step) bool {
	switch step.Request.(type) {
	case *pb.AuthRoleGrantPermissionRequest, *conclavepb.GrantRightRequest:
		return true
	}
	return false
}

func sameKeys(a, b *authpb.Permission) bool {
	return slices.Equal(a.GetKey(), b.GetKey()) && slices.Equal(a.GetRangeEnd(), b.GetRangeEnd())
}
