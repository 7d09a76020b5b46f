package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxQuickRequests bounds the users and roles that a real run reads one by one.
const maxQuickRequests = 100

// listOneByOne is Access.List for a server that has only etcd's API. It skips what is deleted meanwhile.
func (from source) listOneByOne(ctx context.Context, api etcdserverpb.AuthClient) (*pb.AccessListResponse, error) {
	status, err := call(ctx, from, api.AuthStatus, &etcdserverpb.AuthStatusRequest{})
	if errors.Is(err, errors.ErrUnsupported) { // etcd 3.4
		status = &etcdserverpb.AuthStatusResponse{Enabled: true}
	} else if err != nil {
		return nil, err
	}
	users, usersErr := call(ctx, from, api.UserList, &etcdserverpb.AuthUserListRequest{})
	roles, rolesErr := call(ctx, from, api.RoleList, &etcdserverpb.AuthRoleListRequest{})
	if err := cmp.Or(usersErr, rolesErr); err != nil {
		return nil, err
	}
	if n := len(users.GetUsers()) + len(roles.GetRoles()); from.quick && n > maxQuickRequests {
		return nil, fmt.Errorf("this server needs a request for each of its %d users and roles, which only --dry-run makes", n)
	}
	list := &pb.AccessListResponse{Enabled: status.GetEnabled()}
	for _, name := range users.GetUsers() {
		user, err := call(ctx, from, api.UserGet, &etcdserverpb.AuthUserGetRequest{Name: name})
		if err == nil { // etcd does not say whether a user has a password
			list.Users = append(list.Users, &pb.AccessUser{Name: name, Password: true, Roles: user.GetRoles()})
		} else if !errors.Is(err, rpctypes.ErrUserNotFound) {
			return nil, err
		}
	}
	for _, name := range roles.GetRoles() {
		role, err := call(ctx, from, api.RoleGet, &etcdserverpb.AuthRoleGetRequest{Role: name})
		if err == nil {
			list.Roles = append(list.Roles, listedRole(name, role))
		} else if !errors.Is(err, rpctypes.ErrRoleNotFound) {
			return nil, err
		}
	}
	return list, nil
}

func listedRole(name string, role *etcdserverpb.AuthRoleGetResponse) *pb.AccessRole {
	listed := &pb.AccessRole{Name: name}
	listed.Rights, _ = pb.RightsOf(role) // a field that cannot be read is not conclave's
	for _, p := range role.GetPerm() {
		listed.Permissions = append(listed.Permissions, &pb.AccessPermission{
			Key: p.GetKey(), RangeEnd: p.GetRangeEnd(),
			Read: p.GetPermType() != authpb.Permission_WRITE, Write: p.GetPermType() != authpb.Permission_READ,
		})
	}
	return listed
}

// viewOf rebuilds a cluster's users and roles from their list.
func viewOf(list *pb.AccessListResponse) (*auth.View, error) {
	store := new(auth.View).Fork()
	var errs []error
	for _, role := range list.GetRoles() {
		errs = append(errs, addRole(store, role))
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

func addRole(store *auth.Store, role *pb.AccessRole) error {
	err := store.RoleAdd(&etcdserverpb.AuthRoleAddRequest{Name: role.GetName()})
	for _, right := range role.GetRights() {
		err = cmp.Or(err, store.RoleGrantRight(&pb.GrantRightRequest{Role: role.GetName(), Right: right}))
	}
	for _, p := range role.GetPermissions() {
		perm := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: p.GetKey(), RangeEnd: p.GetRangeEnd()}
		if !p.GetWrite() {
			perm.PermType = authpb.Permission_READ
		} else if !p.GetRead() {
			perm.PermType = authpb.Permission_WRITE
		}
		if len(perm.GetKey()) == 0 { // the store requires a key, and this is the first
			perm.Key = []byte{0}
		}
		// It fails only for a range without keys, which allows nothing.
		_ = store.RoleGrantPermission(&etcdserverpb.AuthRoleGrantPermissionRequest{Name: role.GetName(), Perm: perm})
	}
	return err
}
