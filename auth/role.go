package auth

import (
	"bytes"
	"slices"
	"sort"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// RoleAdd adds a role without permissions. Errors: ErrRoleEmpty, ErrNameTooLong,
// ErrRoleExists.
func (s *Store) RoleAdd(r *pb.AuthRoleAddRequest) error {
	if err := checkName(r.GetName(), ErrRoleEmpty); err != nil {
		return err
	}
	if s.Current().Role(r.GetName()) != nil {
		return ErrRoleExists
	}
	s.bumpRevision()
	s.putRole(&Role{name: r.GetName()}) // changes no user's permissions
	return nil
}

// RoleDelete deletes a role, and revokes it from all users. Errors: ErrRoleNotFound, and
// ErrInvalidManagement for the role root while authentication is on.
func (s *Store) RoleDelete(r *pb.AuthRoleDeleteRequest) error {
	v := s.Current()
	switch {
	case v.enabled && r.GetRole() == Root:
		return ErrInvalidManagement
	case v.Role(r.GetRole()) == nil:
		return ErrRoleNotFound
	}
	d := s.bumpRevision()
	d.roles.Delete(r.GetRole())
	s.changes.roles[r.GetRole()] = nil
	for name := range d.usersOf.Get(r.GetRole()).All() {
		s.revokeRole(d.User(name), r.GetRole(), d.revision)
	}
	return nil
}

// RoleGrantPermission grants a role a permission on a range, which replaces one on exactly the
// same range. Errors: ErrPermissionNotGiven, ErrRoleNotFound, and ErrInvalidManagement for a range
// without keys.
func (s *Store) RoleGrantPermission(r *pb.AuthRoleGrantPermissionRequest) error {
	p := r.GetPerm()
	if p == nil {
		return ErrPermissionNotGiven
	}
	if !validRange(p.GetKey(), p.GetRangeEnd()) {
		return ErrInvalidManagement
	}
	role := s.Current().Role(r.GetName())
	if role == nil {
		return ErrRoleNotFound
	}

	next := *role
	next.perms = slices.Clone(role.perms)
	perm := &authpb.Permission{PermType: p.GetPermType(), Key: p.GetKey(), RangeEnd: p.GetRangeEnd()}
	if i := slices.IndexFunc(next.perms, func(o *authpb.Permission) bool { return sameRange(o, p.GetKey(), p.GetRangeEnd()) }); i >= 0 {
		next.perms[i] = perm
		next.grant = grantOf(next.perms)
	} else {
		next.insert(perm)
	}

	next.modRevision = s.bumpRevision().revision
	s.putRole(&next)
	return nil
}

// insert adds a permission on a new range, after those with the same key. r.perms must be a copy.
func (r *Role) insert(p *authpb.Permission) {
	if !r.sorted {
		slices.SortStableFunc(r.perms, byKey)
		r.sorted = true
	}
	at := sort.Search(len(r.perms), func(i int) bool { return byKey(r.perms[i], p) > 0 })
	r.perms = slices.Insert(r.perms, at, p)
	r.grant = r.grant.with(p)
}

func byKey(a, b *authpb.Permission) int { return bytes.Compare(a.GetKey(), b.GetKey()) }

// RoleRevokePermission revokes a role's permission on exactly this range. Errors:
// ErrRoleNotFound, ErrPermissionNotGranted.
func (s *Store) RoleRevokePermission(r *pb.AuthRoleRevokePermissionRequest) error {
	role := s.Current().Role(r.GetRole())
	if role == nil {
		return ErrRoleNotFound
	}
	next := *role
	next.perms = slices.DeleteFunc(slices.Clone(role.perms), func(p *authpb.Permission) bool { return sameRange(p, r.GetKey(), r.GetRangeEnd()) })
	if len(next.perms) == len(role.perms) {
		return ErrPermissionNotGranted
	}
	next.grant = grantOf(next.perms)
	next.modRevision = s.bumpRevision().revision
	s.putRole(&next)
	return nil
}

func sameRange(p *authpb.Permission, key, end []byte) bool {
	return bytes.Equal(p.GetKey(), key) && bytes.Equal(p.GetRangeEnd(), end)
}
