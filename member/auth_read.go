package member

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// readAuth returns a state that has everything acknowledged before the call. It returns an error
// if the request is not allowed by that state.
func (m *Member) readAuth(ctx context.Context, method string, req any) (*auth.View, *pb.ResponseHeader, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, nil, err
	}
	v := m.View()
	if err := authorize(ctx, v, method, req); err != nil {
		return nil, nil, err
	}
	return v.Auth, m.Header(v.KV.Rev()), nil
}

// AuthStatus returns whether authentication is enabled. It needs no permission.
func (m *Member) AuthStatus(ctx context.Context, r *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	v, h, err := m.readAuth(ctx, pb.Auth_AuthStatus_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: h, Enabled: v.Enabled(), AuthRevision: v.Revision()}, nil
}

// UserGet returns a user's roles. Errors: auth.ErrUserNotFound, those of auth.Authorize.
func (m *Member) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	v, h, err := m.readAuth(ctx, pb.Auth_UserGet_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	u := v.User(r.GetName())
	if u == nil {
		return nil, auth.ErrUserNotFound
	}
	return &pb.AuthUserGetResponse{Header: h, Roles: u.Roles()}, nil
}

// UserList lists all users.
func (m *Member) UserList(ctx context.Context, r *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	v, h, err := m.readAuth(ctx, pb.Auth_UserList_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserListResponse{Header: h, Users: v.Users()}, nil
}

// RoleGet returns a role's permissions and other rights. Errors: auth.ErrRoleNotFound, those of
// auth.Authorize.
func (m *Member) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	v, h, err := m.readAuth(ctx, pb.Auth_RoleGet_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	role := v.Role(r.GetRole())
	if role == nil {
		return nil, auth.ErrRoleNotFound
	}
	resp := &pb.AuthRoleGetResponse{Header: h, Perm: role.Permissions()}
	return resp, conclavepb.AddRights(resp, role.Rights())
}

// RoleList lists all roles.
func (m *Member) RoleList(ctx context.Context, r *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	v, h, err := m.readAuth(ctx, pb.Auth_RoleList_FullMethodName, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleListResponse{Header: h, Roles: v.Roles()}, nil
}
