package effect

import (
	"fmt"
	"slices"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Effect is the difference between two states. If authentication is disabled in both, it describes the access that
// users have once it is enabled.
type Effect struct {
	// Users are the users that the change concerns, by name.
	Users   []UserChange
	Issuers []IssuerChange
	Rules   []RuleChange
	// Invalidated are the certificates that stop working permanently.
	Invalidated []*pb.CertificateRecord
	// Unrevoked are the certificates of deleted users that keep or regain access, because authentication is disabled.
	Unrevoked []*pb.CertificateRecord
	// Others are the credentials that remain to those who lose one.
	Others []OtherCredentials
	// Obtained lists the credentials that deleted, revoked and demoted users have obtained for others.
	Obtained []Obtained
	Lockout  Lockout

	before, after   *State
	caller          Caller
	issuersComplete bool
	byRoles         map[string]AccessChange // many users have the same roles
}

// UserChange is the effect on one user.
type UserChange struct {
	Name string
	// Added and Deleted are both set for a user that is recreated.
	Added, Deleted, NewPassword bool
	// FirstPassword is set instead of NewPassword if root had none, so that no credential is replaced.
	FirstPassword bool
	AccessChange
}

// AccessChange is the difference between two sets of grants.
type AccessChange struct {
	Gained, Lost Access
	// Replaced says that a new permission has taken the place of one on the same keys.
	Replaced bool
	// Remaining are the grants that still allow a part of what the change takes away.
	Remaining []Grant
}

// Preview returns the findings about changes, or the error of State.After.
func Preview(current *State, caller Caller, changes []*pb.AccessChange) ([]*pb.AccessFinding, error) {
	after, err := current.After(changes)
	if err != nil {
		return nil, err
	}
	return compare(current, after, caller).findings(), nil
}

// compare returns the effect of the changes that led from one state to the other.
func compare(before, after *State, caller Caller) *Effect {
	e := &Effect{before: before, after: after, caller: caller, issuersComplete: true, byRoles: map[string]AccessChange{}}

	all := slices.Concat(before.Auth.Users(), after.Auth.Users())
	slices.Sort(all)
	all = slices.Compact(all)
	// Users are immutable, so a change of a user or of one of its roles replaces the pointer.
	changed := slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		return before.Auth.User(name) == after.Auth.User(name) && !e.enablesAuth()
	})

	for _, name := range changed {
		e.Users = append(e.Users, e.compareUser(name))
	}
	if !e.enablesAuth() && !e.disablesAuth() {
		e.Issuers, e.issuersComplete = compareIssuers(before.Auth.Enforced(), after.Auth.Enforced(), all, changed)
	}

	e.Rules = compareRules(before, after)
	e.compareCertificates()
	e.Others = e.otherCredentials()
	e.Obtained = e.obtainedByRevokedUsers()
	e.Lockout = lockoutOf(before, after, caller)
	return e
}

func (e *Effect) enablesAuth() bool  { return !e.before.Auth.Enabled() && e.after.Auth.Enabled() }
func (e *Effect) disablesAuth() bool { return e.before.Auth.Enabled() && !e.after.Auth.Enabled() }

func (e *Effect) compareUser(name string) UserChange {
	old := e.before.Auth.User(name)
	next := e.after.Auth.User(name)
	c := UserChange{Name: name, Deleted: old != nil && e.after.invalidated.users[name]}
	c.Added = next != nil && (old == nil || c.Deleted)
	if !c.Added && !c.Deleted {
		c.FirstPassword = !old.HasPassword() && next.HasPassword()
		c.NewPassword = !c.FirstPassword && old.Credential() != next.Credential()
	}

	roles := fmt.Sprintf("%q %q", rolesOf(old), rolesOf(next))
	if _, known := e.byRoles[roles]; !known {
		e.byRoles[roles] = e.compareGrants(grantsOf(e.before.Auth, old), grantsOf(e.after.Auth, next))
	}
	c.AccessChange = e.byRoles[roles]
	return c
}

func (e *Effect) compareGrants(oldGrants, newGrants []Grant) AccessChange {
	oldAccess, newAccess := accessBy(oldGrants), accessBy(newGrants)
	switch {
	case e.enablesAuth():
		return AccessChange{Lost: fullAccess.without(newAccess)}
	case e.disablesAuth():
		return AccessChange{Gained: fullAccess.without(oldAccess)}
	}

	c := AccessChange{Gained: newAccess.without(oldAccess), Lost: oldAccess.without(newAccess)}
	added := except(newGrants, oldGrants)
	var deliberate []Grant
	for _, old := range except(oldGrants, newGrants) {
		replaced := slices.ContainsFunc(added, old.sameKeys)
		c.Replaced = c.Replaced || replaced
		if !replaced || (old.Read && old.Write) { // granting write instead of read is rarely meant to remove anything
			deliberate = append(deliberate, old)
		}
	}

	withdrawn := accessBy(deliberate).without(accessBy(added))
	if !withdrawn.Administer { // a former root is meant to keep its other roles
		c.Remaining = slices.DeleteFunc(except(newGrants, added), func(g Grant) bool { return !g.allowsPartOf(withdrawn) })
	}
	return c
}

func rolesOf(u *auth.User) []string {
	if u == nil {
		return nil
	}
	return u.Roles()
}

func isRoot(u *auth.User) bool { return slices.Contains(rolesOf(u), auth.Root) }
