package effect

import (
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// Access is a set of permissions and privileges.
type Access struct {
	// Administer covers root-only operations, which anybody may perform while authentication is disabled.
	Administer  bool
	Read, Write Keys
	Rights      []string
}

var fullAccess = Access{Administer: true, Read: allKeys, Write: allKeys, Rights: auth.Rights}

// A Grant is one permission or right of a role. The role root has a single Grant, for everything.
type Grant struct {
	Role        string
	Read, Write bool
	Keys        Span
	Right       string
}

// grantsOf returns the grants of a user, who may be nil.
func grantsOf(v *auth.View, u *auth.User) (grants []Grant) {
	for _, name := range rolesOf(u) {
		switch role := v.Role(name); {
		case name == auth.Root: // it need not exist
			grants = append(grants, Grant{Role: auth.Root})
		case role != nil:
			grants = append(grants, PermissionGrants(name, role.Permissions())...)
			for _, right := range role.Rights() {
				grants = append(grants, Grant{Role: name, Right: right})
			}
		}
	}
	return grants
}

// PermissionGrants returns one grant for each permission of a role.
func PermissionGrants(role string, permissions []*authpb.Permission) (grants []Grant) {
	for _, p := range permissions {
		kind := p.GetPermType()
		grants = append(grants, Grant{
			Role: role, Keys: SpanOf(p.GetKey(), p.GetRangeEnd()),
			Read:  kind == authpb.Permission_READ || kind == authpb.Permission_READWRITE,
			Write: kind == authpb.Permission_WRITE || kind == authpb.Permission_READWRITE,
		})
	}
	return grants
}

// OverriddenBy tells whether a permission reads as a restriction: those around it already allow the same, and more.
// It returns the index of one that allows more, or -1.
func (g Grant) OverriddenBy(permissions []Grant) int {
	if g.Read == g.Write {
		return -1
	}

	allowsSame := false
	allowsMore := -1
	for i, outer := range permissions {
		if outer == g || !outer.Keys.includes(g.Keys) {
			continue
		}
		if (g.Read && outer.Read) || (g.Write && outer.Write) {
			allowsSame = true
		}
		if (g.Read && outer.Write) || (g.Write && outer.Read) {
			allowsMore = i
		}
	}

	if !allowsSame {
		return -1
	}
	return allowsMore
}

// except returns the grants that are not among others.
func except(grants, others []Grant) []Grant {
	excluded := make(map[Grant]bool, len(others))
	for _, g := range others {
		excluded[g] = true
	}
	return slices.DeleteFunc(slices.Clone(grants), func(g Grant) bool { return excluded[g] })
}

// accessBy returns what grants allow together.
func accessBy(grants []Grant) Access {
	var read, write []Span
	var rights []string
	for _, g := range grants {
		if g.Role == auth.Root {
			return fullAccess
		}
		if g.Read {
			read = append(read, g.Keys)
		}
		if g.Write {
			write = append(write, g.Keys)
		}
		if g.Right != "" {
			rights = append(rights, g.Right)
		}
	}

	slices.Sort(rights)
	return Access{Read: union(read), Write: union(write), Rights: slices.Compact(rights)}
}

func (a Access) without(other Access) Access {
	if other.Administer {
		return Access{}
	}
	return Access{
		Administer: a.Administer, Read: a.Read.without(other.Read), Write: a.Write.without(other.Write),
		Rights: slices.DeleteFunc(slices.Clone(a.Rights), func(r string) bool { return slices.Contains(other.Rights, r) }),
	}
}

func (a Access) empty() bool { return !a.Administer && len(a.Read)+len(a.Write)+len(a.Rights) == 0 }

// sameKeys reports whether two grants are permissions of one role on the same keys.
func (g Grant) sameKeys(other Grant) bool {
	return g.Right == "" && g.Role == other.Role && g.Keys == other.Keys
}

// allowsPartOf reports whether a grant allows anything that a does.
func (g Grant) allowsPartOf(a Access) bool {
	switch {
	case g.Role == auth.Root:
		return !a.empty()
	case g.Right != "":
		return slices.ContainsFunc(a.Rights, func(r string) bool { return coversNames(r, g.Right) || coversNames(g.Right, r) })
	}
	return (g.Read && a.Read.overlap(g.Keys)) || (g.Write && a.Write.overlap(g.Keys))
}

// String returns a list such as "read on /motd; right backup".
func (a Access) String() string {
	if a.Administer {
		return "full access"
	}

	var parts []string
	readOnly := a.Read.without(a.Write)
	writeOnly := a.Write.without(a.Read)
	for _, s := range a.Read.without(readOnly) {
		parts = append(parts, "read and write on "+s.String())
	}
	for _, s := range readOnly {
		parts = append(parts, "read on "+s.String())
	}
	for _, s := range writeOnly {
		parts = append(parts, "write on "+s.String())
	}
	for _, right := range a.Rights {
		parts = append(parts, "right "+right)
	}
	return strings.Join(parts, "; ")
}

// String returns a text such as "read /motd (role app)".
func (g Grant) String() string {
	return g.Allows(Span.String) + " (role " + term.ShowSpaces(g.Role) + ")"
}

// Allows returns a text such as "read /motd". keysText is Span.String or Span.Interval.
func (g Grant) Allows(keysText func(Span) string) string {
	switch {
	case g.Role == auth.Root:
		return "full access"
	case g.Right != "":
		return "right " + g.Right
	case g.Read && g.Write:
		return "readwrite " + keysText(g.Keys)
	case g.Write:
		return "write " + keysText(g.Keys)
	}
	return "read " + keysText(g.Keys)
}
