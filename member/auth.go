package member

import (
	"context"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/callercert"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// AuthView returns the users and permissions in this member's state. It does not block.
func (m *Member) AuthView() *auth.View { return m.machine.View().Auth }

// RootCanBeSetUp reports whether the user root may be added again, or be given its first password.
func (m *Member) RootCanBeSetUp() bool { return m.View().RootCanBeSetUp() }

// Authorize returns an error if the caller in ctx is not authorized for a request, or for a message of a
// stream. It allows a request based on this member's own state. Before it denies one, it catches up with the
// leader if it can, because the caller may have just been granted the permission. Errors: those of
// auth.Authorize, and ErrNoLeader for a watch or a snapshot.
func (m *Member) Authorize(ctx context.Context, method string, req any) error {
	// A member without a leader still gives a snapshot to root, who may need it to save the
	// data. Other callers may have lost their permissions meanwhile.
	nonRootSnapshot := method == pb.Maintenance_Snapshot_FullMethodName && !m.callerIsRoot(ctx)
	if method == pb.Watch_Watch_FullMethodName || nonRootSnapshot {
		if err := m.requireLeaderContact(ctx); err != nil {
			return err
		}
	}

	err := authorize(ctx, m.View(), method, req)
	if err == nil {
		return nil
	}
	if m.linearizeWithTimeout(ctx) != nil {
		return err
	}
	return authorize(ctx, m.View(), method, req)
}

// Confirm is like Authorize, but always catches up with the leader first, even to allow a request. It is for
// requests that other members execute without knowing the caller. Errors: those of auth.Authorize, of the
// caller's certificate and of a read.
func (m *Member) Confirm(ctx context.Context, method string, req any) error {
	if err := m.confirmCertificate(ctx); err != nil {
		return err
	}
	return authorize(ctx, m.View(), method, req)
}

// confirmCertificate catches up with the leader, and then checks the certificate of the caller in ctx.
func (m *Member) confirmCertificate(ctx context.Context) error {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return err
	}
	return callercert.Verify(ctx)
}

// callerIsRoot reports whether the caller in ctx has the role root.
func (m *Member) callerIsRoot(ctx context.Context) bool {
	id := auth.FromContext(ctx)
	if id == nil {
		return false
	}
	u := m.View().Auth.User(id.User)
	return u != nil && slices.Contains(u.Roles(), auth.Root)
}

// authorize returns an error if the caller in ctx is not authorized for a request according to v.
func authorize(ctx context.Context, v *fsm.View, method string, req any) error {
	switch {
	case auth.IsMember(ctx):
		return nil
	case auth.LacksUser(ctx, v.Auth):
		return auth.ErrUserEmpty
	}
	return auth.Authorize(v.Auth, auth.FromContext(ctx), method, req, v.KV)
}

// origin returns the caller in ctx in the form of the log.
func (m *Member) origin(ctx context.Context) fsm.Origin {
	v := m.View()
	if !v.Auth.Enabled() {
		return fsm.Origin{}
	}
	switch id := auth.FromContext(ctx); {
	case auth.IsMember(ctx):
		return fsm.ByMember
	case id == nil:
		return fsm.Origin{}
	default:
		return fsm.Origin{User: id.User, AuthRevision: v.Auth.Stamp(id)}
	}
}

// authorizeWrite refuses a write that would be refused when it is applied, so that callers
// without permissions cannot fill the log. The final decision is made when the request is applied.
func (m *Member) authorizeWrite(ctx context.Context, kind fsm.Kind, msg proto.Message) error {
	if v := m.View().Auth; !v.Enabled() && !auth.LacksUser(ctx, v) {
		return nil
	}
	return m.Authorize(ctx, kind.Method(), msg)
}

// changeAuth replicates a change of users, roles or permissions, and returns the header of the
// response.
func (m *Member) changeAuth(ctx context.Context, kind fsm.Kind, msg proto.Message) (*pb.ResponseHeader, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()

	if m.cfg.MaxRequestBytes > 0 && proto.Size(msg) > m.cfg.MaxRequestBytes {
		return nil, ErrRequestTooLarge
	}
	if err := m.authorizeWrite(ctx, kind, msg); err != nil {
		return nil, err
	}

	if _, err := m.proposer.Propose(ctx, m.origin(ctx), kind, msg); err != nil {
		return nil, err
	}
	return m.Header(m.View().KV.Rev()), nil
}

// AuthEnable enables authentication. Requests then need an identity.
func (m *Member) AuthEnable(ctx context.Context, r *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindAuthEnable, r)
	if err != nil {
		return nil, err
	}
	m.cfg.Log.Info().Msg("authentication is enabled")
	return &pb.AuthEnableResponse{Header: h}, nil
}

// AuthDisable disables authentication.
func (m *Member) AuthDisable(ctx context.Context, r *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindAuthDisable, r)
	if err != nil {
		return nil, err
	}
	m.cfg.Log.Warn().Msg("authentication is disabled")
	return &pb.AuthDisableResponse{Header: h}, nil
}

// hashPassword returns the hash of a new password. Only the hash is replicated.
func (m *Member) hashPassword(ctx context.Context, password string) (string, error) {
	if len(password) < m.cfg.MinPassword {
		return "", ErrPasswordTooShort
	}
	return m.passwords.Hash(ctx, password)
}

// isEmptyPassword reports whether bcrypt takes a password for the empty one, as it does any number of NUL bytes.
func isEmptyPassword(password string) bool { return strings.Trim(password, "\x00") == "" }

// CheckPassword refuses a request that would set the empty password by mistake. It accepts other kinds of requests.
// Errors: ErrPasswordHashOnly, ErrPasswordEmpty.
func CheckPassword(request proto.Message) error {
	switch r := request.(type) {
	case *pb.AuthUserAddRequest:
		onlyHash := r.GetPassword() == "" && r.GetHashedPassword() != ""
		if onlyHash && !r.GetOptions().GetNoPassword() {
			return ErrPasswordHashOnly
		}
	case *pb.AuthUserChangePasswordRequest:
		if r.GetPassword() == "" && r.GetHashedPassword() != "" {
			return ErrPasswordHashOnly
		}
		if isEmptyPassword(r.GetPassword()) {
			return ErrPasswordEmpty
		}
	}
	return nil
}

// UserAdd creates a user. Only the hash of the password leaves this member. As in etcd, the password of a new
// user may be empty.
// Errors: ErrPasswordHashOnly, ErrPasswordTooShort, ErrPasswordTooLong, ErrLoginsBusy, those of auth.Store.UserAdd.
func (m *Member) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	if err := m.authorizeWrite(ctx, fsm.KindUserAdd, r); err != nil {
		return nil, err
	}
	if err := CheckPassword(r); err != nil {
		return nil, err
	}

	options, err := m.userOptions(ctx, r)
	if err != nil {
		return nil, err
	}

	hash := ""
	if !options.GetNoPassword() {
		if hash, err = m.hashPassword(ctx, r.GetPassword()); err != nil {
			return nil, err
		}
	}

	hashed := &pb.AuthUserAddRequest{Name: r.GetName(), Options: options, HashedPassword: hash}
	h, err := m.changeAuth(ctx, fsm.KindUserAdd, hashed)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserAddResponse{Header: h}, nil
}

// userOptions returns the options with which a user is added. If root exists without a password, an empty one leaves it
// so, because anybody could log in with that.
func (m *Member) userOptions(ctx context.Context, r *pb.AuthUserAddRequest) (*authpb.UserAddOptions, error) {
	opensRoot := r.GetName() == auth.Root && !r.GetOptions().GetNoPassword() && isEmptyPassword(r.GetPassword())
	if !opensRoot {
		return r.GetOptions(), nil
	}

	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	if !m.RootCanBeSetUp() {
		return r.GetOptions(), nil
	}
	return &authpb.UserAddOptions{NoPassword: true}, nil
}

// UserChangePassword changes a user's password. Errors: ErrPasswordEmpty, those of UserAdd.
func (m *Member) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	if err := m.authorizeWrite(ctx, fsm.KindUserChangePassword, r); err != nil {
		return nil, err
	}
	if err := CheckPassword(r); err != nil {
		return nil, err
	}

	hash, err := m.hashPassword(ctx, r.GetPassword())
	if err != nil {
		return nil, err
	}

	hashed := &pb.AuthUserChangePasswordRequest{Name: r.GetName(), HashedPassword: hash}
	h, err := m.changeAuth(ctx, fsm.KindUserChangePassword, hashed)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserChangePasswordResponse{Header: h}, nil
}

// UserDelete removes a user. Errors: those of auth.Store.UserDelete.
func (m *Member) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindUserDelete, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserDeleteResponse{Header: h}, nil
}

// UserGrantRole gives a user a role.
func (m *Member) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindUserGrantRole, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserGrantRoleResponse{Header: h}, nil
}

// UserRevokeRole takes a role from a user.
func (m *Member) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindUserRevokeRole, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserRevokeRoleResponse{Header: h}, nil
}

// RoleAdd creates a role.
func (m *Member) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindRoleAdd, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleAddResponse{Header: h}, nil
}

// RoleDelete removes a role.
func (m *Member) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindRoleDelete, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleDeleteResponse{Header: h}, nil
}

// RoleGrantPermission gives a role a permission.
func (m *Member) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindRoleGrantPermission, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleGrantPermissionResponse{Header: h}, nil
}

// RoleRevokePermission takes a permission from a role.
func (m *Member) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	h, err := m.changeAuth(ctx, fsm.KindRoleRevokePermission, r)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleRevokePermissionResponse{Header: h}, nil
}

// RoleGrantRight grants a role a privilege, as opposed to a permission on keys. Errors: auth.ErrRightUnknown,
// auth.ErrRightNeedsUpgrade, those of a read and of auth.Store.RoleGrantRight.
func (m *Member) RoleGrantRight(ctx context.Context, r *conclavepb.GrantRightRequest) (*conclavepb.GrantRightResponse, error) {
	if err := m.authorizeWrite(ctx, fsm.KindRoleGrantRight, r); err != nil {
		return nil, err
	}
	if err := auth.CheckRight(r.GetRight()); err != nil {
		return nil, err
	}

	if checkRightLevel(r, m.View().Level) != nil {
		// Another member may have just finished the upgrade.
		if err := m.linearizeWithTimeout(ctx); err != nil {
			return nil, err
		}
		if err := checkRightLevel(r, m.View().Level); err != nil {
			return nil, err
		}
	}

	_, err := m.changeAuth(ctx, fsm.KindRoleGrantRight, r)
	return &conclavepb.GrantRightResponse{}, err
}

// checkRightLevel refuses a request that grants a right which a feature level lacks. It accepts other kinds of requests.
func checkRightLevel(request proto.Message, level uint32) error {
	if auth.GrantsAdminRight(request) && level < feature.AdminRights {
		return auth.ErrRightNeedsUpgrade
	}
	return nil
}

// RoleRevokeRight revokes a privilege from a role. Errors: those of auth.Store.RoleRevokeRight.
func (m *Member) RoleRevokeRight(ctx context.Context, r *conclavepb.RevokeRightRequest) (*conclavepb.RevokeRightResponse, error) {
	_, err := m.changeAuth(ctx, fsm.KindRoleRevokeRight, r)
	return &conclavepb.RevokeRightResponse{}, err
}

// SetLimit creates a limit, or replaces the one for the same user, role or prefix. Errors: those of auth.Store.SetLimit.
func (m *Member) SetLimit(ctx context.Context, r *conclavepb.Limit) (*conclavepb.SetLimitResponse, error) {
	_, err := m.changeAuth(ctx, fsm.KindLimitSet, r)
	return &conclavepb.SetLimitResponse{}, err
}

// RemoveLimit removes a limit. Errors: auth.ErrLimitNotFound.
func (m *Member) RemoveLimit(ctx context.Context, r *conclavepb.RemoveLimitRequest) (*conclavepb.RemoveLimitResponse, error) {
	_, err := m.changeAuth(ctx, fsm.KindLimitRemove, r)
	return &conclavepb.RemoveLimitResponse{}, err
}

// ChangeLoginRule sets a login rule that has passed Complete, or removes one. Errors: ledger.ErrRejected.
func (m *Member) ChangeLoginRule(ctx context.Context, r *conclavepb.LoginRuleChange) error {
	_, err := m.changeAuth(ctx, fsm.KindLoginRule, r)
	return err
}
