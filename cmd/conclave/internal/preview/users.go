package preview

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/auth/effect"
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
	rights, _ := pb.RightsOf(role) // a field that cannot be read is not conclave's
	return effect.ListedRole(name, role.GetPerm(), rights)
}
