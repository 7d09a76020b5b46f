package auth

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Backup is the privilege to save snapshots. A snapshot contains all keys and the hashes of all
// passwords. The privilege does not allow any change.
const Backup = "backup"

// Renew is the privilege to renew one's own certificate, for at most 90 days each time.
const Renew = "renew"

// Operate is the privilege to diagnose and maintain the members. Audit is the privilege to see who may do
// what, and who did what. Both show the names of keys and users. Neither may allow a request that reads or
// changes a value, returns a password hash or a credential, or sends data to a new place.
const (
	Operate = "operate"
	Audit   = "audit"
)

// maxLifetime is the longest lifetime, in seconds, of a certificate that a user without the role root
// issues.
const maxLifetime = 90 * 24 * 60 * 60

// Rights are the privileges with a fixed name; the API and the users file call privileges "rights". A
// role can also have privileges to issue certificates for others (see rightToIssue).
var Rights = []string{Audit, Backup, Operate, Renew}

// Rights returns the privileges of the user's roles, sorted.
func (u *User) Rights() []string { return slices.Compact(slices.Sorted(slices.Values(u.privileges))) }

func (u *User) has(privilege string) bool { return slices.Contains(u.privileges, privilege) }

// canRenew reports whether the privilege Renew allows a user this certificate.
func (u *User) canRenew(r *conclavepb.IssueRequest) bool {
	ownCertificate := r.GetProfile() == "client" && r.GetCn() == u.name
	return ownCertificate && u.has(Renew) && r.GetLifetimeSeconds() <= maxLifetime
}

// CheckRight returns ErrRightUnknown if no privilege has this name. It must be called before the change
// is proposed. The Store itself accepts any name: it keeps privileges that a later version granted, and
// they allow nothing here.
func CheckRight(name string) error {
	if !slices.Contains(Rights, name) && quotaOf(name) == nil {
		return ErrRightUnknown
	}
	return nil
}

// GrantsAdminRight reports whether a request grants Operate or Audit. Below feature.AdminRights, a member of the
// previous release would store the privilege but not honor it, so the request must not be proposed.
func GrantsAdminRight(request proto.Message) bool {
	r, _ := request.(*conclavepb.GrantRightRequest)
	return r.GetRight() == Operate || r.GetRight() == Audit
}

// RoleGrantRight grants a role a privilege, which replaces one to issue the same certificates with
// another limit. Error: ErrRoleNotFound.
func (s *Store) RoleGrantRight(r *conclavepb.GrantRightRequest) error {
	role := s.Current().Role(r.GetRole())
	if role == nil {
		return ErrRoleNotFound
	}
	kept := slices.DeleteFunc(slices.Clone(role.privileges), func(old string) bool { return Replaces(r.GetRight(), old) })
	s.setPrivileges(role, append(kept, r.GetRight()))
	return nil
}

// RoleRevokeRight revokes a privilege from a role. Errors: ErrRoleNotFound, ErrRightNotGranted.
func (s *Store) RoleRevokeRight(r *conclavepb.RevokeRightRequest) error {
	role := s.Current().Role(r.GetRole())
	switch {
	case role == nil:
		return ErrRoleNotFound
	case !slices.Contains(role.privileges, r.GetRight()):
		return ErrRightNotGranted
	}
	s.setPrivileges(role, slices.DeleteFunc(slices.Clone(role.privileges), func(right string) bool { return right == r.GetRight() }))
	return nil
}

func (s *Store) setPrivileges(role *Role, rights []string) {
	slices.Sort(rights)
	next := *role
	next.privileges = slices.Compact(rights)
	next.modRevision = s.bumpRevision().revision
	s.putRole(&next)
}
