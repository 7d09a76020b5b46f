package fsm

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// authorize returns an error if the caller is not authorized for a request. It uses the state
// that the request is applied to. So all members reach the same decision, and a permission that an earlier entry
// revoked does not count. A refused request changes nothing.
func (m *Machine) authorize(req *request, msg any) error {
	v := m.auth.Current()
	if !v.Enabled() || req.byMember() {
		return nil
	}
	if len(req.user) == 0 {
		return auth.ErrUserEmpty
	}

	id := auth.Identity{Revision: req.authRevision}
	// Reuse the stored name of a known user, which avoids allocating a string.
	if u := v.UserOf(req.user); u != nil {
		id.User = u.Name()
	} else {
		id.User = string(req.user)
	}
	return auth.Authorize(v, &id, req.kind.Method(), msg, m.leases())
}

// byMember reports whether the request's origin is ByMember.
func (r *request) byMember() bool {
	return len(r.user) == 0 && r.authRevision == ByMember.AuthRevision
}

// leases returns the leases, with the changes of the batch in progress.
func (m *Machine) leases() auth.Leases {
	if m.batch != nil {
		return m.batch
	}
	return m.file.Load().keys.View()
}

// authOps apply the changes of users, roles and permissions. Their log entries hold the client's
// request, with a hash instead of the password.
var authOps = map[Kind]func(*Machine, uint64, *request) Result{
	KindAuthEnable:           authOp[pb.AuthEnableRequest, pb.AuthEnableResponse]((*auth.Store).Enable),
	KindAuthDisable:          authOp[pb.AuthDisableRequest, pb.AuthDisableResponse]((*auth.Store).Disable),
	KindUserAdd:              addUser,
	KindUserDelete:           deleteUser,
	KindUserChangePassword:   changePassword,
	KindUserGrantRole:        authOp[pb.AuthUserGrantRoleRequest, pb.AuthUserGrantRoleResponse]((*auth.Store).UserGrantRole),
	KindUserRevokeRole:       authOp[pb.AuthUserRevokeRoleRequest, pb.AuthUserRevokeRoleResponse]((*auth.Store).UserRevokeRole),
	KindRoleAdd:              authOp[pb.AuthRoleAddRequest, pb.AuthRoleAddResponse]((*auth.Store).RoleAdd),
	KindRoleDelete:           authOp[pb.AuthRoleDeleteRequest, pb.AuthRoleDeleteResponse]((*auth.Store).RoleDelete),
	KindRoleGrantPermission:  authOp[pb.AuthRoleGrantPermissionRequest, pb.AuthRoleGrantPermissionResponse]((*auth.Store).RoleGrantPermission),
	KindRoleRevokePermission: authOp[pb.AuthRoleRevokePermissionRequest, pb.AuthRoleRevokePermissionResponse]((*auth.Store).RoleRevokePermission),

	KindRoleGrantRight:  authOp[conclavepb.GrantRightRequest, conclavepb.GrantRightResponse]((*auth.Store).RoleGrantRight),
	KindRoleRevokeRight: authOp[conclavepb.RevokeRightRequest, conclavepb.RevokeRightResponse]((*auth.Store).RoleRevokeRight),

	KindLimitSet:    authOp[conclavepb.Limit, conclavepb.SetLimitResponse]((*auth.Store).SetLimit),
	KindLimitRemove: authOp[conclavepb.RemoveLimitRequest, conclavepb.RemoveLimitResponse]((*auth.Store).RemoveLimit),

	KindLoginRule: changeLoginRule,
}

// authOp returns the function that applies one kind of change.
func authOp[Req, Resp any, PReq interface {
	*Req
	proto.Message
}](change func(*auth.Store, PReq) error) func(*Machine, uint64, *request) Result {
	return func(m *Machine, index uint64, req *request) Result {
		r := PReq(new(Req))
		m.decode(index, req.body, r)
		err := m.authorize(req, r)
		if err == nil {
			err = change(m.auth, r)
		}
		if err != nil {
			return Result{Err: err}
		}
		return Result{Response: new(Resp)}
	}
}

// RootCanBeSetUp reports whether the user root may be added again, or be given its first password.
func (v *View) RootCanBeSetUp() bool { return canSetUp(auth.Root, rulesAt(v.Level), v.Auth, v.Ledger) }

func canSetUp(user string, r rules, users *auth.View, certificates *ledger.View) bool {
	return !r.noRootSetUp && users.IsRootWithoutPassword(user) && certificates.Trust() != nil
}

// addUser and changePassword apply the requests of etcd, and let them set up root.
func addUser(m *Machine, index uint64, req *request) Result {
	add := func(s *auth.Store, r *pb.AuthUserAddRequest) error {
		if canSetUp(r.GetName(), m.rules(), s.Current(), m.ledger.Current()) {
			return s.AddRootAgain(r)
		}
		return s.UserAdd(r)
	}
	return authOp[pb.AuthUserAddRequest, pb.AuthUserAddResponse](add)(m, index, req)
}

func changePassword(m *Machine, index uint64, req *request) Result {
	change := func(s *auth.Store, r *pb.AuthUserChangePasswordRequest) error {
		if canSetUp(r.GetName(), m.rules(), s.Current(), m.ledger.Current()) {
			return s.GiveRootPassword(r)
		}
		return s.UserChangePassword(r)
	}
	return authOp[pb.AuthUserChangePasswordRequest, pb.AuthUserChangePasswordResponse](change)(m, index, req)
}

// deleteUser deletes a user, and also detaches the user's certificates from the name. Otherwise
// they would identify a user who is added later under the same name.
func deleteUser(m *Machine, index uint64, req *request) Result {
	remove := func(s *auth.Store, r *pb.AuthUserDeleteRequest) error {
		err := s.UserDelete(r)
		if err == nil && !m.rules().deletionKeepsCertificates {
			m.ledger.SetLevel(m.level)
			m.ledger.DeleteUser(r.GetName())
		}
		return err
	}
	return authOp[pb.AuthUserDeleteRequest, pb.AuthUserDeleteResponse](remove)(m, index, req)
}

// changeLoginRule sets or removes a login rule. The rules are in the certificate ledger, so that one change
// also revokes their certificates, and a restore that keeps revocations keeps removals too.
func changeLoginRule(m *Machine, index uint64, req *request) Result {
	change := func(s *auth.Store, r *conclavepb.LoginRuleChange) error {
		if r.GetSet() != nil {
			if err := s.Current().CheckLoginRule(r.GetSet()); err != nil {
				return fmt.Errorf("%w: %w", ledger.ErrRejected, err)
			}
		}
		m.changed.otherBytes += len(req.body)
		m.ledger.SetLevel(m.level)
		return m.ledger.ChangeLoginRule(r)
	}
	return authOp[conclavepb.LoginRuleChange, conclavepb.LoginRuleResponse](change)(m, index, req)
}

// applyToken stores a new token, or renews existing ones.
func (m *Machine) applyToken(index uint64, req *request) Result {
	if req.kind == KindTokenRenew {
		var r conclavepb.TokenRenew
		m.decode(index, req.body, &r)
		var hashes []auth.TokenHash
		for _, h := range r.GetHashes() {
			hashes = append(hashes, tokenHash(h))
		}
		m.auth.RenewTokens(hashes, r.GetDeadline(), r.GetNow())
		return Result{}
	}

	var r conclavepb.TokenIssue
	m.decode(index, req.body, &r)
	return Result{Err: m.auth.IssueToken(tokenHash(r.GetHash()), auth.Token{User: r.GetUser(), Deadline: r.GetDeadline()}, r.GetCredential(), r.GetNow())}
}

// tokenHash reads the hash of a token. A hash of the wrong length matches no token.
func tokenHash(b []byte) (h auth.TokenHash) {
	copy(h[:], b)
	return h
}
