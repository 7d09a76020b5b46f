package auth

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
)

// Restrict removes the access that a later state of the same cluster no longer has, and takes the
// passwords from that state. Authentication stays on if either state has it, and then root stays
// usable. All tokens become invalid. Restrict returns a description of each change.
func (s *Store) Restrict(later *View) (changes []string) {
	current := s.Current()
	note := func(format string, args ...any) { changes = append(changes, fmt.Sprintf(format, args...)) }
	revision := max(current.revision, later.revision) + 1
	next := &View{enabled: current.enabled || later.enabled, revision: revision, minRevision: revision}
	if next.enabled && !current.enabled {
		note("authentication stays enabled")
	}

	for _, name := range current.Roles() {
		if later.Role(name) == nil {
			note("role %q stays deleted", name)
		} else {
			next.roles.Set(name, current.Role(name).restrictTo(later.Role(name), note))
		}
	}

	for _, name := range current.Users() {
		if later.User(name) == nil {
			if name != Root || !next.enabled {
				note("user %q stays deleted", name)
			}
			continue
		}

		u := *later.User(name)
		old := current.User(name)
		if !bytes.Equal(u.password, old.password) {
			note("user %q keeps the newer password", name)
		}

		u.roles = slices.DeleteFunc(slices.Clone(old.roles), func(role string) bool {
			indispensable := next.enabled && name == Root && role == Root
			revoked := !slices.Contains(later.User(name).roles, role) && !indispensable
			if revoked {
				note("role %q stays revoked from user %q", role, name)
			}
			return revoked
		})
		next.setUser(&u)
	}

	// With authentication on, the user root must exist and have the role root.
	if root := next.User(Root); next.enabled && (root == nil || !slices.Contains(root.roles, Root)) {
		source := later
		if later.User(Root) == nil {
			source = current
			note("user %q was deleted later, but is restored because authentication is enabled", Root)
		}
		u := *source.User(Root)
		u.roles = []string{Root}
		next.setUser(&u)
	}

	s.replace(next)
	return changes
}

// Succeeds returns an error if v lacks changes of earlier, so that Restrict would undo them. The revision alone
// does not show that: a cluster that was restored from an older backup counts it up with other changes.
func (v *View) Succeeds(earlier *View) error {
	if v.revision < earlier.revision {
		return errors.New("it lacks changes to users or roles")
	}
	for _, name := range earlier.Users() {
		old := earlier.User(name)
		if u := v.User(name); u != nil && u.credentialRev <= old.credentialRev && !bytes.Equal(u.password, old.password) {
			return fmt.Errorf("it lacks the new password of user %q", name)
		}
	}
	return nil
}

// AddsNothingTo reports whether v, the newest state of a cluster that was restored to a time, has no removals
// beyond those in earlier. earlier must be the result of Restrict with the newest state of the first cluster.
// Each change and each Restrict raises the revision, so if both have the same, nobody has changed a user or
// a role since the first restore.
func (v *View) AddsNothingTo(earlier *View) bool {
	newlyEnabled := v.enabled && !earlier.enabled
	return v.revision == earlier.revision && v.minRevision == v.revision && !newlyEnabled
}

// RemovedIn names the access in v that fork, a state of another branch of the cluster, has lost since that branch began
// with base. What base lacks does not count, because the branch never had it.
func (v *View) RemovedIn(fork, base *View) (removed []string) {
	note := func(format string, args ...any) { removed = append(removed, fmt.Sprintf(format, args...)) }
	if fork.enabled && !base.enabled && !v.enabled {
		note("access without authentication")
	}

	for _, name := range v.Users() {
		u, first, last := v.User(name), base.User(name), fork.User(name)
		if first == nil {
			continue
		}
		if last == nil {
			note("user %q", name)
			continue
		}

		if !bytes.Equal(last.password, first.password) && !bytes.Equal(last.password, u.password) {
			note("the password of user %q", name)
		}
		for _, role := range u.roles {
			if slices.Contains(first.roles, role) && !slices.Contains(last.roles, role) {
				note("role %q of user %q", role, name)
			}
		}
	}

	for _, name := range v.Roles() {
		switch first, last := base.Role(name), fork.Role(name); {
		case first == nil:
		case last == nil:
			note("role %q", name)
		case v.Role(name).restrictTo(first, func(string, ...any) {}).exceeds(last):
			note("permissions of role %q", name)
		}
	}
	return removed
}

// exceeds reports whether r has a permission or a privilege that other lacks.
func (r *Role) exceeds(other *Role) (found bool) {
	r.restrictTo(other, func(string, ...any) { found = true })
	return found
}

// restrictTo returns r without the permissions and privileges that a later version of it lacks. Where
// one was narrowed, the narrower one takes its place.
func (r *Role) restrictTo(later *Role, note func(string, ...any)) *Role {
	next := &Role{name: r.name, modRevision: later.modRevision}
	for _, p := range r.perms {
		if later.grant.allows(p) {
			next.perms = append(next.perms, p)
		} else {
			note("permission %s on %q stays revoked from role %q", p.GetPermType(), p.GetKey(), r.name)
		}
	}
	next.grant = grantOf(next.perms)

	// Add the narrowed permissions: those of later that r allowed too, and that are still missing.
	for _, p := range later.perms {
		if r.grant.allows(p) && !next.grant.allows(p) {
			next.perms = append(slices.DeleteFunc(next.perms, func(o *authpb.Permission) bool { return sameRange(o, p.GetKey(), p.GetRangeEnd()) }), p)
			next.grant = grantOf(next.perms)
		}
	}
	slices.SortStableFunc(next.perms, byKey)

	for _, right := range later.privileges {
		if slices.ContainsFunc(r.privileges, func(old string) bool { return old == right || Replaces(right, old) }) {
			next.privileges = append(next.privileges, right)
		}
	}
	for _, right := range r.privileges {
		if !slices.Contains(next.privileges, right) {
			note("right %q stays revoked from role %q", right, r.name)
		}
	}
	return next
}

// allows reports whether g includes all of a permission.
func (g grant) allows(p *authpb.Permission) bool { return g.includes(grantOf([]*authpb.Permission{p})) }

// AccessBuckets returns the names of the buckets that Restrict needs of the later state.
func AccessBuckets() [][]byte { return [][]byte{bucketAuth, bucketUsers, bucketRoles} }
