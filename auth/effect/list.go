package effect

import (
	"cmp"
	"errors"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// List returns the users and roles of a view, without password hashes.
func List(v *auth.View) *pb.AccessListResponse {
	list := &pb.AccessListResponse{Enabled: v.Enabled()}
	for _, name := range v.Users() {
		u := v.User(name)
		list.Users = append(list.Users, &pb.AccessUser{Name: name, Password: u.HasPassword(), Roles: u.Roles()})
	}
	for _, name := range v.Roles() {
		role := v.Role(name)
		list.Roles = append(list.Roles, ListedRole(name, role.Permissions(), role.Rights()))
	}
	return list
}

// ListedRole returns a role as List does. A permission of an unknown type allows nothing.
func ListedRole(name string, permissions []*authpb.Permission, rights []string) *pb.AccessRole {
	listed := &pb.AccessRole{Name: name, Rights: rights}
	for _, p := range permissions {
		kind := p.GetPermType()
		listed.Permissions = append(listed.Permissions, &pb.AccessPermission{
			Key: p.GetKey(), RangeEnd: p.GetRangeEnd(),
			Read:  kind == authpb.Permission_READ || kind == authpb.Permission_READWRITE,
			Write: kind == authpb.Permission_WRITE || kind == authpb.Permission_READWRITE,
		})
	}
	return listed
}

// ViewOf rebuilds a cluster's users and roles from their list.
func ViewOf(list *pb.AccessListResponse) (*auth.View, error) {
	store := new(auth.View).Fork()
	var errs []error
	for _, role := range list.GetRoles() {
		errs = append(errs, addListedRole(store, role))
	}

	for _, user := range list.GetUsers() {
		options := &authpb.UserAddOptions{NoPassword: !user.GetPassword()}
		errs = append(errs, store.UserAdd(&etcdserverpb.AuthUserAddRequest{Name: user.GetName(), Options: options}))
		for _, role := range user.GetRoles() {
			// It fails only for a role that was deleted meanwhile.
			_ = store.UserGrantRole(&etcdserverpb.AuthUserGrantRoleRequest{User: user.GetName(), Role: role})
		}
	}

	view, _ := store.Freeze()
	if list.GetEnabled() {
		view = view.Enforced()
	}
	return view, errors.Join(errs...)
}

func addListedRole(store *auth.Store, role *pb.AccessRole) error {
	err := store.RoleAdd(&etcdserverpb.AuthRoleAddRequest{Name: role.GetName()})
	for _, right := range role.GetRights() {
		err = cmp.Or(err, store.RoleGrantRight(&pb.GrantRightRequest{Role: role.GetName(), Right: right}))
	}

	// A role from etcd can have several permissions on one range, and all of them apply.
	read := map[[2]string]bool{}
	write := map[[2]string]bool{}
	for _, p := range role.GetPermissions() {
		key := cmp.Or(string(p.GetKey()), firstKey) // the store requires a key
		keyRange := [2]string{key, string(p.GetRangeEnd())}
		read[keyRange] = read[keyRange] || p.GetRead()
		write[keyRange] = write[keyRange] || p.GetWrite()

		perm := &authpb.Permission{PermType: permissionType(read[keyRange], write[keyRange]), Key: []byte(key), RangeEnd: p.GetRangeEnd()}
		// It fails only for a range without keys, which allows nothing.
		_ = store.RoleGrantPermission(&etcdserverpb.AuthRoleGrantPermissionRequest{Name: role.GetName(), Perm: perm})
	}
	return err
}

const unknownPermission authpb.Permission_Type = -1

func permissionType(read, write bool) authpb.Permission_Type {
	switch {
	case read && write:
		return authpb.Permission_READWRITE
	case read:
		return authpb.Permission_READ
	case write:
		return authpb.Permission_WRITE
	}
	return unknownPermission
}
