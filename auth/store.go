package auth

import (
	"cmp"
	"encoding/base64"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maxName bounds names in bytes, since they are keys in the state file.
const maxName = 32768

// recordBytes estimates how much memory a record takes, or one of its permissions.
const recordBytes = 100

// Store is the replicated state of users, roles and tokens. Only the goroutine that applies the log
// may use it. Readers use Views.
type Store struct {
	view         *View
	draft        *View         // what the batch has made of view so far; nil: nothing
	copiedShards map[byte]bool // the shards of the draft's tokens that are copies already, and may be changed
	changes      *Changes
	tokensOf     map[string][]TokenHash // by user, in no order
}

// Fork returns a Store with the users, roles and limits of v, on which changes can be tried without affecting v.
// The zero View has none.
func (v *View) Fork() *Store {
	fork := *v
	fork.tokens = &tokenTable{}
	return &Store{view: &fork, tokensOf: map[string][]TokenHash{}}
}

// View returns the state as of the last Freeze.
func (s *Store) View() *View { return s.view }

// Current returns the state including the changes since the last Freeze. It is valid until the
// next change.
func (s *Store) Current() *View {
	if s.draft != nil {
		return s.draft
	}
	return s.view
}

// Freeze ends a batch. The returned View never changes again. The Changes, nil if there are none,
// bring the state file from the previous View to this one.
func (s *Store) Freeze() (*View, *Changes) {
	if s.draft == nil {
		return s.view, nil
	}
	changes := s.changes
	changes.view = s.draft
	s.view = s.draft
	s.draft = nil
	s.changes = nil
	s.copiedShards = nil
	return s.view, changes
}

// openDraft returns the draft of this batch, and creates it if there is none.
func (s *Store) openDraft() *View {
	if s.draft == nil {
		v := *s.view
		s.draft = &v
		s.changes = newChanges()
	}
	return s.draft
}

// bumpRevision begins a change of users or roles, and increments the revision.
func (s *Store) bumpRevision() *View {
	d := s.openDraft()
	d.revision++
	s.changes.settings = true
	return d
}

func (s *Store) putUser(u *User) {
	d := s.openDraft()
	d.derive(u)
	d.setUser(u)
	s.changes.users[u.name] = u
	s.changes.size += len(u.name) + len(u.password) + recordBytes
}

// putRole stores a role, whose grant must match its permissions.
func (s *Store) putRole(r *Role) {
	d := s.openDraft()
	d.roles.Set(r.name, r)
	s.changes.roles[r.name] = r
	s.changes.size += recordBytes * (1 + len(r.perms))
	s.rederive(d.usersOf.Get(r.name).Keys())
}

// rederive recomputes the permissions of some users after a change of roles. Their records on disk are
// unchanged.
func (s *Store) rederive(sortedNames []string) {
	d := s.openDraft()
	d.users.Update(sortedNames, func(u *User) *User {
		next := *u
		d.derive(&next)
		return &next
	})
}

// Enable turns authentication on. Errors: ErrRootUserMissing, ErrRootRoleMissing.
func (s *Store) Enable(*pb.AuthEnableRequest) error {
	v := s.Current()
	root := v.User(Root)
	switch {
	case v.enabled:
		return nil
	case root == nil:
		return ErrRootUserMissing
	case !root.root:
		return ErrRootRoleMissing
	}
	s.openDraft().enabled = true
	s.changes.settings = true
	return nil
}

// Disable turns authentication off, and revokes all tokens.
func (s *Store) Disable(*pb.AuthDisableRequest) error {
	if !s.Current().enabled {
		return nil
	}
	d := s.bumpRevision()
	d.enabled = false
	d.minRevision = d.revision
	s.rederive(d.Users())
	s.dropTokens(func(Token) bool { return true })
	return nil
}

func checkName(name string, empty error) error {
	switch {
	case name == "":
		return empty
	case len(name) > maxName:
		return ErrNameTooLong
	}
	return nil
}

// UserAdd adds a user without roles. The request has the bcrypt hash of the password, in base64.
// Errors: ErrUserEmpty, ErrNameTooLong, ErrUserExists, and ErrNoPassword for a hash that is not in
// base64.
func (s *Store) UserAdd(r *pb.AuthUserAddRequest) error {
	if err := checkName(r.GetName(), ErrUserEmpty); err != nil {
		return err
	}
	if s.Current().User(r.GetName()) != nil {
		return ErrUserExists
	}

	u := &User{name: r.GetName(), options: cmp.Or(r.GetOptions(), &authpb.UserAddOptions{})}
	if u.HasPassword() {
		hash, err := base64.StdEncoding.DecodeString(r.GetHashedPassword())
		if err != nil {
			return ErrNoPassword
		}
		u.password = hash
	}

	u.credentialRev = s.bumpRevision().revision
	u.modRevision = u.credentialRev
	s.putUser(u)
	return nil
}

// UserDelete deletes a user and its tokens. Errors: ErrUserNotFound, and ErrInvalidManagement for
// the user root while authentication is on.
func (s *Store) UserDelete(r *pb.AuthUserDeleteRequest) error {
	v := s.Current()
	switch {
	case v.enabled && r.GetName() == Root:
		return ErrInvalidManagement
	case v.User(r.GetName()) == nil:
		return ErrUserNotFound
	}
	s.bumpRevision().deleteUser(r.GetName())
	s.changes.users[r.GetName()] = nil
	s.dropUserTokens(r.GetName())
	return nil
}

// UserChangePassword replaces a user's password, and revokes the user's tokens. A user added without
// a password stays without one. Errors: ErrUserNotFound, and ErrNoPassword for a hash that is not in
// base64.
func (s *Store) UserChangePassword(r *pb.AuthUserChangePasswordRequest) error {
	u := s.Current().User(r.GetName())
	if u == nil {
		return ErrUserNotFound
	}
	return s.setPassword(*u, r.GetHashedPassword())
}

// setPassword stores a copy of a user with a password's hash, which is in base64.
func (s *Store) setPassword(next User, encodedHash string) error {
	next.password = nil
	if next.HasPassword() {
		hash, err := base64.StdEncoding.DecodeString(encodedHash)
		if err != nil {
			return ErrNoPassword
		}
		next.password = hash
	}

	next.credentialRev = s.bumpRevision().revision
	next.modRevision = next.credentialRev
	s.putUser(&next)
	s.dropUserTokens(next.name)
	return nil
}

// UserGrantRole grants a user a role. The role root need not exist. Granting a role that the user
// has already changes nothing. Errors: ErrUserNotFound, ErrRoleNotFound.
func (s *Store) UserGrantRole(r *pb.AuthUserGrantRoleRequest) error {
	v := s.Current()
	u := v.User(r.GetUser())
	switch {
	case u == nil:
		return ErrUserNotFound
	case r.GetRole() != Root && v.Role(r.GetRole()) == nil:
		return ErrRoleNotFound
	case slices.Contains(u.roles, r.GetRole()):
		return nil
	}
	next := *u
	next.roles = append(slices.Clone(u.roles), r.GetRole())
	slices.Sort(next.roles)
	next.modRevision = s.bumpRevision().revision
	s.putUser(&next)
	return nil
}

// UserRevokeRole revokes a role of a user. Errors: ErrUserNotFound, ErrRoleNotGranted, and
// ErrInvalidManagement for the role root of the user root while authentication is on.
func (s *Store) UserRevokeRole(r *pb.AuthUserRevokeRoleRequest) error {
	v := s.Current()
	u := v.User(r.GetName())
	switch {
	case v.enabled && r.GetName() == Root && r.GetRole() == Root:
		return ErrInvalidManagement
	case u == nil:
		return ErrUserNotFound
	case !slices.Contains(u.roles, r.GetRole()):
		return ErrRoleNotGranted
	}
	s.revokeRole(u, r.GetRole(), s.bumpRevision().revision)
	return nil
}

func (s *Store) revokeRole(u *User, role string, revision uint64) {
	next := *u
	next.roles = slices.DeleteFunc(slices.Clone(u.roles), func(r string) bool { return r == role })
	next.modRevision = revision
	s.putUser(&next)
}
