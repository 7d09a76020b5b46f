package api

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/api/relay"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
)

// AuthBackend is the part of a Backend that manages users and authorizes requests. Its errors are
// those of package auth.
type AuthBackend interface {
	Authorizer
	AccessBackend
	LimitBackend
	UserBackend
}

// Authorizer authenticates callers and authorizes their requests.
type Authorizer interface {
	// AuthView returns the users and permissions that this member knows. It does not block, and is
	// called for each request.
	AuthView() *auth.View
	// Changed returns a channel that is closed when permissions change, or other state. Take the
	// channel before you read that state.
	Changed() <-chan struct{}
	// Identify returns the user of a token. It may query the other members.
	Identify(ctx context.Context, token string) (*auth.Identity, error)
	// Authorize authorizes a request of the caller in ctx. The other methods of a Backend
	// perform their own authorization where auth.OnState says so.
	Authorize(ctx context.Context, method string, req any) error
	// Confirm is Authorize on the newest committed state. It queries the other members.
	Confirm(ctx context.Context, method string, req any) error
}

// AccessBackend serves the Access service.
type AccessBackend interface {
	// Apply changes users and roles to match want, and returns the steps that it took. With
	// dryRun it only returns the steps. With prune it removes users and roles that want lacks.
	Apply(ctx context.Context, want *wanted.State, prune, dryRun bool) (steps []string, err error)
	// RoleGrantRight and RoleRevokeRight change privileges, which are not permissions on keys.
	RoleGrantRight(context.Context, *conclavepb.GrantRightRequest) (*conclavepb.GrantRightResponse, error)
	RoleRevokeRight(context.Context, *conclavepb.RevokeRightRequest) (*conclavepb.RevokeRightResponse, error)
	// RootCanBeSetUp reports whether the user root may be added again, or be given its first password.
	RootCanBeSetUp() bool
	// EmptyPasswords returns the users whose password is empty.
	EmptyPasswords(context.Context) (*conclavepb.EmptyPasswordsResponse, error)
}

// LimitBackend changes rate limits.
type LimitBackend interface {
	SetLimit(context.Context, *conclavepb.Limit) (*conclavepb.SetLimitResponse, error)
	RemoveLimit(context.Context, *conclavepb.RemoveLimitRequest) (*conclavepb.RemoveLimitResponse, error)
}

// UserBackend serves etcd's Auth service. Its methods remove the passwords from their requests.
type UserBackend interface {
	AuthEnable(context.Context, *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error)
	AuthDisable(context.Context, *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error)
	AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error)
	// Authenticate takes the source of the request from ctx: see auth.SourceOf.
	Authenticate(context.Context, *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error)
	UserAdd(context.Context, *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error)
	UserGet(context.Context, *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error)
	UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error)
	UserDelete(context.Context, *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error)
	UserChangePassword(context.Context, *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error)
	UserGrantRole(context.Context, *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error)
	UserRevokeRole(context.Context, *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error)
	RoleAdd(context.Context, *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error)
	RoleGet(context.Context, *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error)
	RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error)
	RoleDelete(context.Context, *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error)
	RoleGrantPermission(context.Context, *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error)
	RoleRevokePermission(context.Context, *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error)
}

// authService is etcdserverpb.Auth. The Backend checks the shape of its requests.
type authService struct {
	pb.UnsafeAuthServer
	UserBackend
	relay *relay.Relay
}

// Authenticate adds the source of the request to ctx.
func (s authService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	return s.UserBackend.Authenticate(auth.WithSource(ctx, sourceOf(ctx)), r)
}

func (s authService) AuthEnable(ctx context.Context, r *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	if err := s.relay.CheckEnableAuth(ctx); err != nil {
		return nil, err
	}
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_AuthEnable_FullMethodName, r, s.UserBackend.AuthEnable)
}

func (s authService) AuthDisable(ctx context.Context, r *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_AuthDisable_FullMethodName, r, s.UserBackend.AuthDisable)
}

// checkRelayedPassword checks a request that will go to the followed cluster instead of the Backend. etcd would accept
// it, and this cluster would then copy an account that is open to everybody.
func (s authService) checkRelayedPassword(r proto.Message) error {
	if !s.relay.Active() {
		return nil
	}
	return member.CheckPassword(r)
}

func (s authService) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if err := s.checkRelayedPassword(r); err != nil {
		return nil, err
	}
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_UserAdd_FullMethodName, r, s.UserBackend.UserAdd)
}

func (s authService) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_UserDelete_FullMethodName, r, s.UserBackend.UserDelete)
}

func (s authService) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if err := s.checkRelayedPassword(r); err != nil {
		return nil, err
	}
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_UserChangePassword_FullMethodName, r, s.UserBackend.UserChangePassword)
}

func (s authService) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_UserGrantRole_FullMethodName, r, s.UserBackend.UserGrantRole)
}

func (s authService) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_UserRevokeRole_FullMethodName, r, s.UserBackend.UserRevokeRole)
}

func (s authService) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_RoleAdd_FullMethodName, r, s.UserBackend.RoleAdd)
}

func (s authService) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_RoleDelete_FullMethodName, r, s.UserBackend.RoleDelete)
}

func (s authService) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_RoleGrantPermission_FullMethodName, r, s.UserBackend.RoleGrantPermission)
}

func (s authService) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	return relay.ChangeAuth(ctx, s.relay, pb.Auth_RoleRevokePermission_FullMethodName, r, s.UserBackend.RoleRevokePermission)
}

// sourceOf returns the source of a call, or "" if it has no address.
func sourceOf(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}

	client := fair.Remote(p.Addr)
	if client.Addr.IsUnspecified() { // a Unix socket
		return ""
	}
	return client.Address()
}
