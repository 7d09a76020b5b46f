package effect

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrUnknownChange is an error of State.After. Clients recognize an older member by its text.
var ErrUnknownChange = errors.New("a change is empty, or this version does not support it")

// Changes returns those of the requests that change access, in the form that State.After and members accept.
func Changes(requests ...proto.Message) (list []*pb.AccessChange) {
	for _, request := range requests {
		// Find the field of the oneof whose message type is that of the request.
		change := &pb.AccessChange{}
		fields := change.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if field := fields.Get(i); field.Message().FullName() == proto.MessageName(request) {
				change.ProtoReflect().Set(field, protoreflect.ValueOfMessage(request.ProtoReflect()))
				list = append(list, change)
			}
		}
	}
	return list
}

// After returns the state after the changes, or the error with which a member would refuse one of them. It does not
// check feature levels or passwords. s must be a cluster's present state, and not a result of After.
func (s *State) After(changes []*pb.AccessChange) (*State, error) {
	next := *s
	store := s.Auth.Fork()
	next.Rules = slices.Clone(s.Rules)
	next.invalidated = invalidations{
		users: map[string]bool{}, holders: map[string]bool{}, revoked: map[string]bool{},
		rules: map[string]bool{}, serials: map[string]bool{}, members: map[uint64]bool{}, tokens: map[string]bool{},
	}

	for _, change := range changes {
		if err := next.apply(store, change); err != nil {
			return nil, err
		}
	}
	next.Auth, _ = store.Freeze()
	next.RootCanBeSetUp = s.canSetUp(next.Auth, auth.Root)
	return &next, nil
}

func (s *State) apply(store *auth.Store, change *pb.AccessChange) error {
	switch c := change.GetRequest().(type) {
	case *pb.AccessChange_AuthEnable:
		return store.Enable(c.AuthEnable)
	case *pb.AccessChange_AuthDisable:
		return store.Disable(c.AuthDisable)
	case *pb.AccessChange_UserAdd:
		if s.canSetUp(store.Current(), c.UserAdd.GetName()) {
			return store.AddRootAgain(c.UserAdd)
		}
		return store.UserAdd(c.UserAdd)
	case *pb.AccessChange_UserDelete:
		return s.deleteUser(store, c.UserDelete)
	case *pb.AccessChange_UserChangePassword:
		if s.canSetUp(store.Current(), c.UserChangePassword.GetName()) {
			return store.GiveRootPassword(c.UserChangePassword)
		}
		return store.UserChangePassword(c.UserChangePassword)
	case *pb.AccessChange_UserGrantRole:
		return store.UserGrantRole(c.UserGrantRole)
	case *pb.AccessChange_UserRevokeRole:
		return store.UserRevokeRole(c.UserRevokeRole)
	case *pb.AccessChange_RoleAdd:
		return store.RoleAdd(c.RoleAdd)
	case *pb.AccessChange_RoleDelete:
		return store.RoleDelete(c.RoleDelete)
	case *pb.AccessChange_RoleGrantPermission:
		return store.RoleGrantPermission(c.RoleGrantPermission)
	case *pb.AccessChange_RoleRevokePermission:
		return store.RoleRevokePermission(c.RoleRevokePermission)
	case *pb.AccessChange_GrantRight:
		return cmp.Or(auth.CheckRight(c.GrantRight.GetRight()), store.RoleGrantRight(c.GrantRight))
	case *pb.AccessChange_RevokeRight:
		return store.RoleRevokeRight(c.RevokeRight)
	case *pb.AccessChange_LoginRule:
		return cmp.Or(s.NoInventory, s.changeRule(store.Current(), c.LoginRule))
	case *pb.AccessChange_Revoke:
		return cmp.Or(s.NoInventory, s.revoke(c.Revoke))
	case *pb.AccessChange_RevokeJoinToken:
		s.invalidated.tokens[string(c.RevokeJoinToken.GetId())] = true
		return s.NoInventory
	}
	return ErrUnknownChange
}

// canSetUp reports whether a user is root, and the changes so far have left it without a password.
func (s *State) canSetUp(users *auth.View, name string) bool {
	return s.RootCanBeSetUp && users.IsRootWithoutPassword(name)
}

// deleteUser simulates Ledger.DeleteUser.
func (s *State) deleteUser(store *auth.Store, r *etcdserverpb.AuthUserDeleteRequest) error {
	s.invalidated.users[r.GetName()] = true
	s.invalidated.holders[SubjectOf(r.GetName())] = true
	s.Rules = slices.DeleteFunc(s.Rules, func(rule *pb.LoginRule) bool { return rule.GetUser() == r.GetName() })
	return store.UserDelete(r)
}

// changeRule simulates Ledger.ChangeLoginRule.
func (s *State) changeRule(users *auth.View, c *pb.LoginRuleChange) error {
	name := cmp.Or(c.GetSet().GetName(), c.GetRemove())
	old := s.rule(name)
	s.Rules = slices.DeleteFunc(s.Rules, func(r *pb.LoginRule) bool { return r == old })

	if c.GetSet() == nil {
		if old == nil {
			return fmt.Errorf("login rule %.70q does not exist: see conclave login-rule list", name)
		}
		s.invalidated.rules[name] = true
		return nil
	}

	next := proto.CloneOf(c.GetSet())
	if err := cmp.Or(next.Complete(), users.CheckLoginRule(next)); err != nil {
		return err
	}
	if old != nil && !next.Includes(old) {
		s.invalidated.rules[name] = true
	}

	s.Rules = append(s.Rules, next)
	return nil
}

// revoke simulates Issuer.Revoke.
func (s *State) revoke(r *pb.RevokeRequest) error {
	switch {
	case r.GetCertificate() != nil:
		cert, err := x509.ParseCertificate(r.GetCertificate())
		if err != nil {
			return fmt.Errorf("not a certificate: %w", err)
		}

		serial := cert.SerialNumber.Text(16)
		if s.certificate(serial) == nil { // it was issued offline
			record := &pb.CertificateRecord{Serial: serial, Subject: cert.Subject.CommonName, NotAfter: cert.NotAfter.Unix()}
			s.Certificates = append(slices.Clip(s.Certificates), record)
		}
		s.invalidated.serials[serial] = true
	case r.GetSerial() != "":
		if s.certificate(r.GetSerial()) == nil {
			return fmt.Errorf("the inventory has no certificate with serial %.70q: see conclave cert list", r.GetSerial())
		}
		s.invalidated.serials[r.GetSerial()] = true
	case r.GetMember() != 0:
		s.invalidated.members[r.GetMember()] = true
	case r.GetUser() != "":
		s.invalidated.revoked[r.GetUser()] = true
		s.invalidated.holders[SubjectOf(r.GetUser())] = true
	default:
		return errors.New("the revocation names no certificate, user or member")
	}
	return nil
}
