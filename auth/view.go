package auth

import (
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/internal/base/cow"
)

// A View is the state after a batch of changes. It is immutable.
type View struct {
	enabled     bool
	revision    uint64
	minRevision uint64         // revision of the last disabling: no identity is older
	lastSweep   int64          // when expired tokens were last dropped, in Unix milliseconds
	users       cow.Map[*User] // see setUser and deleteUser
	roles       cow.Map[*Role]
	usersOf     cow.Map[cow.Map[struct{}]] // by role, which need not exist; derived from users
	tokens      *tokenTable
	limits      *Limits // nil: none
}

// User is one user in a View. It is immutable.
type User struct {
	name          string
	password      []byte // bcrypt's hash
	options       *authpb.UserAddOptions
	roles         []string // sorted
	credentialRev uint64   // revision of the last change of the password, or of the creation
	modRevision   uint64   // revision of the last change of that or of the roles

	// Derived.
	root         bool
	grant        grant
	privileges   []string // of all roles
	identity     Identity
	certIdentity Identity
}

// Role is one role in a View. It is immutable.
type Role struct {
	name        string
	perms       []*authpb.Permission // sorted by key
	privileges  []string             // sorted
	modRevision uint64               // revision of the last change of its permissions or privileges

	grant  grant // derived
	sorted bool  // the order of perms is verified, which that of a loaded record is not
}

// Enabled reports whether authentication is on.
func (v *View) Enabled() bool { return v.enabled }

// Enforced returns v with authentication turned on, to find out what that would change.
func (v *View) Enforced() *View {
	enforced := *v
	enforced.enabled = true
	return &enforced
}

// Revision returns the auth revision, which counts the changes of users and roles from 1, as etcd's
// does.
func (v *View) Revision() uint64 { return v.revision }

// User returns the user with this name, nil if there is none.
func (v *View) User(name string) *User { return v.users.Get(name) }

// UserOf is User for a name as bytes, without an allocation.
func (v *View) UserOf(name []byte) *User { return v.users.GetBytes(name) }

// Role returns the role with this name, nil if there is none.
func (v *View) Role(name string) *Role { return v.roles.Get(name) }

// Users returns the names of all users, sorted.
func (v *View) Users() []string { return v.users.Keys() }

// Roles returns the names of all roles, sorted.
func (v *View) Roles() []string { return v.roles.Keys() }

// Name returns the user's name.
func (u *User) Name() string { return u.name }

// Roles returns the names of the user's roles, sorted. The caller must not change it.
func (u *User) Roles() []string { return u.roles }

// PasswordHash returns the bcrypt hash of the password. The caller must not change it.
func (u *User) PasswordHash() []byte { return u.password }

// HasPassword reports whether the user can log in with a password.
func (u *User) HasPassword() bool { return !u.options.GetNoPassword() }

// Credential returns the auth revision at which the user was added, or last got another password.
func (u *User) Credential() uint64 { return u.credentialRev }

// Identity returns the identity of requests with a token of this user. It is shared: the caller must
// not change it.
func (u *User) Identity() *Identity { return &u.identity }

// Holder returns the identity of requests with a certificate for this user. It is shared: the caller
// must not change it.
func (u *User) Holder() *Identity { return &u.certIdentity }

// rootPermissions are the permissions of the role root, whatever is stored for it.
var rootPermissions = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, Key: []byte{}, RangeEnd: []byte(openEnd)}}

// Permissions returns the role's permissions, sorted by key. The caller must not change them.
func (r *Role) Permissions() []*authpb.Permission {
	if r.name == Root {
		return rootPermissions
	}
	return r.perms
}

// Rights returns the role's privileges, sorted. These are not its permissions on keys. The caller must
// not change them.
func (r *Role) Rights() []string { return r.privileges }

// setUser adds or replaces a user in a View that is not published yet.
func (v *View) setUser(u *User) {
	v.indexRoles(u.name, u.roles)
	v.users.Set(u.name, u)
}

func (v *View) deleteUser(name string) {
	v.indexRoles(name, nil)
	v.users.Delete(name)
}

// indexRoles updates usersOf for a user who is about to have these roles, which are sorted.
func (v *View) indexRoles(user string, roles []string) {
	var before []string
	if u := v.User(user); u != nil {
		before = u.roles
	}

	for _, role := range missingFrom(before, roles) {
		users := v.usersOf.Get(role)
		users.Set(user, struct{}{})
		v.usersOf.Set(role, users)
	}

	for _, role := range missingFrom(roles, before) {
		users := v.usersOf.Get(role)
		users.Delete(user)
		if users.Len() == 0 {
			v.usersOf.Delete(role)
		} else {
			v.usersOf.Set(role, users)
		}
	}
}

// missingFrom returns those names that a sorted list lacks.
func missingFrom(sorted, names []string) (missing []string) {
	for _, name := range names {
		if _, found := slices.BinarySearch(sorted, name); !found {
			missing = append(missing, name)
		}
	}
	return missing
}

// derive computes a user's permissions, privileges and identities from its roles. An identity with an
// older revision is no longer valid.
func (v *View) derive(u *User) {
	u.identity = Identity{User: u.name, Revision: max(u.modRevision, v.minRevision)}
	u.certIdentity = Identity{User: u.name, Revision: Certified}
	u.root = slices.Contains(u.roles, Root)
	u.privileges = nil
	var grants []grant
	for _, name := range u.roles {
		if r := v.Role(name); r != nil {
			grants = append(grants, r.grant)
			u.privileges = append(u.privileges, r.privileges...)
			u.identity.Revision = max(u.identity.Revision, r.modRevision)
		}
	}
	u.grant = mergeGrants(grants)
}
