package wanted

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A Step is one change of users, roles or authentication.
type Step struct {
	// Text describes the step in one line. It contains no hash.
	Text string
	// Request is a request of etcd's Auth service, or one about a privilege. It is in the form in which it
	// enters the log: with the hash of a password, never the password.
	Request proto.Message
}

// ErrRootLogin means that the user root would have to change between password and certificate while
// authentication is on. For that the user has to be deleted and added again.
var ErrRootLogin = errors.New("the user root cannot change between a password and a certificate while authentication is on; write for root in the file what the cluster has")

// ErrNoPasswordToKeep means that a user with KeepPassword does not exist, or has no password.
var ErrNoPasswordToKeep = errors.New("password: keep requires an existing user with a password; specify password-hash, password-file or certificate: true instead")

// Plan returns the steps from the present state to the wanted one, none if there is nothing to do.
// Users and roles that the file does not declare stay, unless prune is set. Those that it declares keep what it
// omits, unless prune or want.Exact is set. The user root and the role root always stay. The steps grant rights
// before they turn authentication on, and before they revoke any. Errors: ErrInvalid, ErrRootLogin,
// ErrNoPasswordToKeep.
func Plan(current *auth.View, want *State, prune bool) ([]Step, error) {
	p := &planner{current: current, want: want, prune: prune}
	if err := cmp.Or(p.checkUndeclaredRoles(), p.checkNameOnlyRoles()); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}

	p.addRoles()
	if err := p.addUsers(); err != nil {
		return nil, err
	}

	p.setLimits()
	if want.Authentication && !current.Enabled() {
		p.addStep(&pb.AuthEnableRequest{}, "enable authentication")
	}

	if prune || want.Exact {
		p.pruneUsers()
		p.pruneRoles()
	}
	if prune {
		p.pruneLimits()
	}
	if !want.Authentication && current.Enabled() {
		p.addStep(&pb.AuthDisableRequest{}, "disable authentication")
	}
	return p.steps, nil
}

type planner struct {
	current *auth.View
	want    *State
	prune   bool
	steps   []Step
}

// checkUndeclaredRoles refuses a reference to a role that would not exist after the steps.
func (p *planner) checkUndeclaredRoles() error {
	for _, ref := range p.want.undeclaredRoles {
		if p.current.Role(ref.role) == nil {
			return errorAt(ref.node, "role %q is not defined under roles, and does not exist", ref.role)
		}
		if p.prune {
			return errorAt(ref.node, "role %q is not defined under roles, so --prune would delete it; define it, or stop using it", ref.role)
		}
	}
	return nil
}

// checkNameOnlyRoles refuses to guess whether a name alone empties a role, or only refers to it. With prune, the
// file is the whole truth.
func (p *planner) checkNameOnlyRoles() error {
	if p.prune || !p.want.Exact {
		return nil
	}

	for _, r := range p.want.Roles {
		existing := p.current.Role(r.Name)
		if !r.nameOnly || r.Name == root || existing == nil {
			continue
		}
		if len(existing.Permissions())+len(existing.Rights()) > 0 {
			return fmt.Errorf("role %q has only a name in the file, but has permissions or rights in the cluster; "+
				"to keep them, remove the role from the section roles, or to revoke them, add \"permissions: []\"", r.Name)
		}
	}
	return nil
}

func (p *planner) addStep(request proto.Message, format string, args ...any) {
	p.steps = append(p.steps, Step{fmt.Sprintf(format, args...), request})
}

// roles returns the roles of the file, and the role root if a user is granted it, since etcd's tools
// show it like any other.
func (p *planner) roles() []Role {
	named := slices.ContainsFunc(p.want.Roles, func(r Role) bool { return r.Name == root })
	granted := slices.ContainsFunc(p.want.Users, func(u User) bool {
		existing := p.current.User(u.Name)
		hasAlready := existing != nil && slices.Contains(existing.Roles(), root)
		return slices.Contains(u.Roles, root) && !hasAlready
	})
	limited := slices.ContainsFunc(p.want.Limits, func(l *conclavepb.Limit) bool { // setting it requires the role
		return l.GetSubject().GetRole() == root
	})
	needed := (granted && !p.want.withoutRootRole) || limited
	if named || !needed {
		return p.want.Roles
	}
	return append([]Role{{Name: root}}, p.want.Roles...)
}

func (p *planner) addRoles() {
	for _, r := range p.roles() {
		var currentPerms []*authpb.Permission
		var currentRights []string
		if role := p.current.Role(r.Name); role != nil {
			currentPerms = role.Permissions()
			currentRights = role.Rights()
		} else {
			p.addStep(&pb.AuthRoleAddRequest{Name: r.Name}, "add role %q", r.Name)
		}

		for _, perm := range r.Permissions {
			i := indexOfRange(currentPerms, perm)
			if i >= 0 && currentPerms[i].GetPermType() == perm.GetPermType() {
				continue
			}
			replacing := ""
			if i >= 0 {
				replacing = ", replacing " + accessText(currentPerms[i])
			}
			p.addStep(&pb.AuthRoleGrantPermissionRequest{Name: r.Name, Perm: perm}, "grant role %q %s on %s%s", r.Name, accessText(perm), rangeText(perm), replacing)
		}

		for _, right := range r.Rights {
			if slices.Contains(currentRights, right) {
				continue
			}
			replacing := ""
			if i := slices.IndexFunc(currentRights, func(old string) bool { return auth.Replaces(right, old) }); i >= 0 {
				replacing = fmt.Sprintf(", replacing %q", currentRights[i])
			}
			p.addStep(&conclavepb.GrantRightRequest{Role: r.Name, Right: right}, "grant role %q the right %q%s", r.Name, right, replacing)
		}
	}
}

func accessText(p *authpb.Permission) string {
	for text, kind := range permissionTypes {
		if kind == p.GetPermType() {
			return text
		}
	}
	return p.GetPermType().String()
}

func (p *planner) addUsers() error {
	for _, u := range p.want.Users {
		var currentRoles []string
		switch existing := p.current.User(u.Name); {
		case u.KeepPassword:
			if existing == nil || !existing.HasPassword() {
				return fmt.Errorf("user %q: %w", u.Name, ErrNoPasswordToKeep)
			}
			currentRoles = existing.Roles()
		case existing == nil:
			p.addUser(u)
		case u.Name == root && u.Hash != "" && p.want.RootCanBeSetUp:
			currentRoles = existing.Roles()
			p.addStep(&pb.AuthUserChangePasswordRequest{Name: root, HashedPassword: encode(u.Hash)}, "give user %q a password; its certificates stay valid", root)
		case existing.HasPassword() != (u.Hash != ""):
			if u.Name == root && p.current.Enabled() {
				return ErrRootLogin
			}
			// Whether a user has a password cannot be changed.
			p.addStep(&pb.AuthUserDeleteRequest{Name: u.Name}, "delete user %q, to recreate it with another authentication method; its certificates stop working", u.Name)
			p.addUser(u)
			u.Roles = append(slices.Clone(existing.Roles()), u.Roles...) // only pruneUsers revokes roles
			slices.Sort(u.Roles)
			u.Roles = slices.Compact(u.Roles)
		default:
			currentRoles = existing.Roles()
			if !bytes.Equal(existing.PasswordHash(), []byte(u.Hash)) {
				p.addStep(&pb.AuthUserChangePasswordRequest{Name: u.Name, HashedPassword: encode(u.Hash)}, "change the password of user %q", u.Name)
			}
		}

		for _, role := range u.Roles {
			if !slices.Contains(currentRoles, role) {
				p.addStep(&pb.AuthUserGrantRoleRequest{User: u.Name, Role: role}, "grant user %q the role %q", u.Name, role)
			}
		}
	}
	return nil
}

func (p *planner) addUser(u User) {
	request := &pb.AuthUserAddRequest{Name: u.Name, Options: &authpb.UserAddOptions{NoPassword: u.Hash == ""}, HashedPassword: encode(u.Hash)}
	credential := "a password"
	if u.Hash == "" {
		credential = "a certificate"
	}
	p.addStep(request, "add user %q, who logs in with %s", u.Name, credential)
}

// encode returns a hash in the form that enters the log.
func encode(hash string) string { return base64.StdEncoding.EncodeToString([]byte(hash)) }

// pruneUsers revokes the roles that the file does not grant. Without prune, it skips undeclared users.
func (p *planner) pruneUsers() {
	for _, name := range p.current.Users() {
		i := slices.IndexFunc(p.want.Users, func(u User) bool { return u.Name == name })
		if i < 0 && !p.prune {
			continue
		}
		if i < 0 && name != root {
			p.addStep(&pb.AuthUserDeleteRequest{Name: name}, "delete user %q", name)
			continue
		}

		var keep []string
		if i >= 0 {
			keep = p.want.Users[i].Roles
		}
		for _, role := range p.current.User(name).Roles() {
			protected := name == root && role == root
			if !slices.Contains(keep, role) && !protected {
				p.addStep(&pb.AuthUserRevokeRoleRequest{Name: name, Role: role}, "revoke the role %q from user %q", role, name)
			}
		}
	}
}

// pruneRoles revokes the permissions and rights that the file does not grant. Without prune, it skips undeclared roles.
func (p *planner) pruneRoles() {
	for _, name := range p.current.Roles() {
		if name == root {
			continue
		}
		i := slices.IndexFunc(p.want.Roles, func(r Role) bool { return r.Name == name })
		if i < 0 {
			if p.prune {
				p.addStep(&pb.AuthRoleDeleteRequest{Role: name}, "delete role %q", name)
			}
			continue
		}

		for _, perm := range p.current.Role(name).Permissions() {
			if indexOfRange(p.want.Roles[i].Permissions, perm) < 0 {
				p.addStep(&pb.AuthRoleRevokePermissionRequest{Role: name, Key: perm.GetKey(), RangeEnd: perm.GetRangeEnd()},
					"revoke %s on %s from role %q", accessText(perm), rangeText(perm), name)
			}
		}

		for _, right := range p.current.Role(name).Rights() {
			replaced := slices.ContainsFunc(p.want.Roles[i].Rights, func(wanted string) bool { return auth.Replaces(wanted, right) })
			if !replaced && !slices.Contains(p.want.Roles[i].Rights, right) {
				p.addStep(&conclavepb.RevokeRightRequest{Role: name, Right: right}, "revoke the right %q from role %q", right, name)
			}
		}
	}
}

func (p *planner) setLimits() {
	for _, l := range p.want.Limits {
		if current := p.current.Limits().Find(l.GetSubject()); !proto.Equal(current, l) {
			replacing := ""
			if current != nil {
				replacing = ", replacing " + LimitText(current)
			}
			p.addStep(l, "limit %s%s", LimitText(l), replacing)
		}
	}
}

// pruneLimits removes limits that the file does not name, unless it says nothing about limits.
func (p *planner) pruneLimits() {
	if !p.want.HasLimits {
		return
	}
	for _, current := range p.current.Limits().All() {
		named := slices.ContainsFunc(p.want.Limits, func(l *conclavepb.Limit) bool { return proto.Equal(l.GetSubject(), current.GetSubject()) })
		if !named {
			p.addStep(&conclavepb.RemoveLimitRequest{Subject: current.GetSubject()}, "remove the limit of %s", current.GetSubject().Text())
		}
	}
}
