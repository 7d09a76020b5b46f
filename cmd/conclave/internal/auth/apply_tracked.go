package auth

import (
	"bytes"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
)

// planTracked returns the steps of --prune-tracked. A file repeats a role's permissions in a tracking role, which no
// user has. That role accumulates what all versions of the file have granted, and nothing that was granted by hand.
func planTracked(current *auth.View, want *wanted.State, prefix string) []wanted.Step {
	var revoke, untrack []wanted.Step
	for _, step := range pruneRoles(current, want) {
		r, ok := step.Request.(*pb.AuthRoleRevokePermissionRequest)
		switch {
		case !ok:
		case strings.HasPrefix(r.GetRole(), prefix):
			untrack = append(untrack, step)
		case tracks(current.Role(prefix+r.GetRole()), r):
			revoke = append(revoke, step)
		}
	}
	return append(revoke, untrack...) // in this order, the next run completes an interrupted one
}

// pruneRoles returns a plan that includes the revocation of every undeclared permission, and deletes no role.
func pruneRoles(current *auth.View, want *wanted.State) []wanted.Step {
	roles := slices.Clone(want.Roles)
	for _, name := range current.Roles() {
		if !slices.ContainsFunc(want.Roles, func(r wanted.Role) bool { return r.Name == name }) {
			roles = append(roles, wanted.Role{Name: name})
		}
	}
	steps, _ := wanted.Plan(current, &wanted.State{Roles: roles}, true) // only a declared user can cause an error
	return steps
}

// tracks reports whether a tracking role exists, and has the permission that r revokes.
func tracks(role *auth.Role, r *pb.AuthRoleRevokePermissionRequest) bool {
	return role != nil && slices.ContainsFunc(role.Permissions(), func(p *authpb.Permission) bool {
		return bytes.Equal(p.GetKey(), r.GetKey()) && bytes.Equal(p.GetRangeEnd(), r.GetRangeEnd())
	})
}
