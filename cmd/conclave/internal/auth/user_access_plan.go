package auth

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/typed"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// plan returns the steps from the current state to the requested user. Roles are granted last, so an interruption
// leaves the user with no role, or only with complete ones. It refuses to give anybody more than the request says,
// or to add to the access of somebody who has some. credential is the command that would follow the steps, or nil.
//
// web/static/clientplan.js has the same rules, and web/testdata/clientplan.json tests both.
func (r accessRequest) plan(current *effect.State, credential []string) ([]wanted.Step, error) {
	if err := r.checkRolesExist(current); err != nil {
		return nil, err
	}
	if err := r.checkLogin(current, credential); err != nil {
		return nil, err
	}

	steps, err := wanted.Plan(current.Auth, r.spec(current), false)
	if err != nil {
		return nil, err
	}

	if err := r.checkOwnRoleUnshared(current, steps); err != nil {
		return nil, err
	}
	if err := r.checkUser(current, steps, credential); err != nil {
		return nil, err
	}
	if err := checkRoleHasNoMore(current, r.own); err != nil {
		return nil, err
	}

	if r.setsUpRoot(current) && r.setsPassword(current) {
		add := &pb.AuthUserAddRequest{Name: auth.Root}
		steps = append(steps, wanted.Step{Text: `give user "root" a password; its certificates stay valid`, Request: add})
	}
	return steps, nil
}

// setsUpRoot reports whether the request is for the user root that a new cluster begins with. Scripts expect to add that
// user themselves, and it has no access to gain.
func (r accessRequest) setsUpRoot(current *effect.State) bool {
	return r.user == auth.Root && current.RootCanBeSetUp && current.AccessOf(auth.Root).Administer
}

// setsPassword reports whether the steps give the user its first password.
func (r accessRequest) setsPassword(current *effect.State) bool {
	isNew := current.Auth.User(r.user) == nil || r.setsUpRoot(current)
	return isNew && (r.login == anyLogin || r.login == passwordLogin)
}

// spec returns the request in the form of apply. It keeps the login of an existing user.
func (r accessRequest) spec(current *effect.State) *wanted.State {
	user := wanted.User{Name: r.user, Roles: r.roles}
	if existing := current.Auth.User(r.user); existing != nil {
		user.KeepPassword = existing.HasPassword()
	} else if r.setsPassword(current) {
		user.Hash = "masked" // the real request has the password instead
	}

	spec := &wanted.State{Authentication: current.Auth.Enabled(), Users: []wanted.User{user}}
	if r.own != nil {
		spec.Roles = []wanted.Role{*r.own}
	}
	return spec
}

func (r accessRequest) checkRolesExist(current *effect.State) error {
	for _, role := range r.roles {
		created := role == auth.Root || (r.own != nil && role == r.own.Name)
		if !created && current.Auth.Role(role) == nil {
			return fmt.Errorf("role %q does not exist%s", role, typed.DidYouMean(role, "", current.Auth.Roles()))
		}
	}
	return nil
}

func (r accessRequest) checkLogin(current *effect.State, credential []string) error {
	existing := current.Auth.User(r.user)
	switch {
	case existing == nil, r.setsUpRoot(current):
		return nil
	case r.login == builtInLogin && existing.HasPassword():
		return r.exists("has a password").With(r.remainingCommands(current, nil, credential)...)
	case r.login == noPassword && existing.HasPassword() && !current.PasswordsUnknown:
		return r.exists("has a password")
	case r.login == passwordLogin && !existing.HasPassword():
		return r.exists("cannot log in with a password")
	}
	return nil
}

// checkOwnRoleUnshared refuses steps that would change the access of other users.
func (r accessRequest) checkOwnRoleUnshared(current *effect.State, steps []wanted.Step) error {
	remedy := problem.Do("choose another name, or grant existing roles with --role instead of prefixes")
	return checkRoleUnshared(ownRole(r.user), otherUsersOfOwnRole(current, r.user), steps, remedy)
}

// checkUser accepts an existing user who has exactly the requested access, or nothing with which to use any.
func (r accessRequest) checkUser(current *effect.State, steps []wanted.Step, credential []string) error {
	existing := current.Auth.User(r.user)
	if existing == nil || r.setsUpRoot(current) {
		return nil
	}

	roles := existing.Roles()
	hasOtherRole := slices.ContainsFunc(roles, func(role string) bool { return !slices.Contains(r.roles, role) })
	equal := len(steps) == 0 && !hasOtherRole && !roleHasMore(current, r.own)
	credentials := current.CredentialsOf(r.user)
	if existing.HasPassword() { // whoever knows it is not necessarily the one who is to get the access
		credentials = append(credentials, passwordOf(current))
	}
	if equal || len(roles)+len(credentials) == 0 {
		return nil
	}

	var refusal problem.Problem
	if len(roles) > 0 {
		access := cmp.Or(current.AccessOf(r.user).String(), "no permissions")
		refusal = r.exists(fmt.Sprintf("has other access: %s (roles: %s)", access, term.JoinNames(roles)))
	} else {
		refusal = r.exists("has credentials that would gain this access: " + strings.Join(credentials, "; "))
	}
	return refusal.With(r.remainingCommands(current, steps, credential)...)
}

// passwordOf names the password of an existing user as a credential.
func passwordOf(current *effect.State) string {
	if current.PasswordsUnknown {
		return "its password, if it has one"
	}
	return "its password"
}

// remainingCommands returns the commands that add the request to an existing user.
func (r accessRequest) remainingCommands(current *effect.State, steps []wanted.Step, credential []string) (remedies []problem.Remedy) {
	for _, step := range steps {
		if grant, ok := step.Request.(*pb.AuthRoleGrantPermissionRequest); ok {
			step.Request = keepExisting(current.Auth.Role(grant.GetName()), grant)
		}
		if step.Request != nil {
			remedies = append(remedies, problem.Remedy{Continues: true}.Run(commandOf(step.Request)...))
		}
	}
	if credential != nil {
		remedies = append(remedies, problem.Remedy{Continues: true}.Run(credential...))
	}

	if len(remedies) > 0 {
		remedies[0].Text = "if you mean that user, and it should keep what it has"
		remedies[0].Continues = false
	}
	return remedies
}

// keepExisting returns a grant that takes nothing away by replacing a permission of the role, or nil if none is needed.
func keepExisting(role *auth.Role, grant *pb.AuthRoleGrantPermissionRequest) proto.Message {
	if role == nil {
		return grant
	}

	permissions := role.Permissions()
	i := slices.IndexFunc(permissions, func(p *authpb.Permission) bool { return sameKeys(p, grant.GetPerm()) })
	switch {
	case i < 0:
		return grant
	case permissions[i].GetPermType() == authpb.READWRITE:
		return nil
	}

	both := proto.CloneOf(grant)
	both.Perm.PermType = authpb.READWRITE
	return both
}

func (r accessRequest) exists(state string) problem.Problem {
	refusal := problem.New("user-exists", "nothing was changed: user %q already exists, and %s", r.user, state)
	return refusal.With(problem.Do("for a new user, choose another name"))
}

func otherUsersOfOwnRole(current *effect.State, user string) []string {
	return slices.DeleteFunc(current.UsersOf(ownRole(user)), func(name string) bool { return name == user })
}

// commandOf returns the arguments of the command that sends the request of a remaining step.
func commandOf(request proto.Message) []string {
	switch r := request.(type) {
	case *pb.AuthRoleAddRequest:
		return withOperands([]string{"role", "add"}, r.GetName())
	case *pb.AuthRoleGrantPermissionRequest:
		kind := strings.ToLower(r.GetPerm().GetPermType().String())
		return withOperands([]string{"role", "grant-permission", "--prefix"}, r.GetName(), kind, string(r.GetPerm().GetKey()))
	case *conclavepb.GrantRightRequest:
		return withOperands([]string{"role", "grant-right"}, r.GetRole(), r.GetRight())
	case *pb.AuthUserGrantRoleRequest:
		return withOperands([]string{"user", "grant-role"}, r.GetUser(), r.GetRole())
	case *conclavepb.RevokeRequest:
		return []string{"cert", "revoke", "--user", r.GetUser()}
	case *conclavepb.RevokeJoinTokenRequest:
		return []string{"join-token", "revoke", hex.EncodeToString(r.GetId())}
	}
	return nil
}

// withOperands appends operands to a command, so that none of them is taken for a flag.
func withOperands(command []string, operands ...string) []string {
	if slices.ContainsFunc(operands, func(operand string) bool { return strings.HasPrefix(operand, "-") }) {
		command = append(command, "--")
	}
	return append(command, operands...)
}
