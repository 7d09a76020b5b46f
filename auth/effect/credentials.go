package effect

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// RuleChange is the effect on one login rule.
type RuleChange struct {
	// Before is nil for a new rule, and After for a removed one.
	Before, After *pb.LoginRule
	// Whether the rule is active before and after the change. Members accept an active rule's certificates
	// and, if it has an owner, its logins.
	Worked, Works bool
	// StillAcceptedBy are the other rules that accept all tokens of a removed or narrowed one.
	StillAcceptedBy []string
}

// compareRules returns the login rules that are added, changed, removed, activated or deactivated.
func compareRules(before, after *State) (list []RuleChange) {
	for _, old := range before.Rules {
		next := after.rule(old.GetName())
		c := RuleChange{Before: old, After: next, Worked: before.ruleActive(old), Works: after.ruleActive(next)}
		if c.Worked == c.Works && proto.Equal(old, next) {
			continue
		}

		if next == nil || !next.Includes(old) {
			for _, other := range after.Rules {
				if other != next && hasOwner(other) && other.AcceptsTokensOf(old) {
					c.StillAcceptedBy = append(c.StillAcceptedBy, other.GetName())
				}
			}
		}
		list = append(list, c)
	}

	for _, next := range after.Rules {
		if before.rule(next.GetName()) == nil {
			list = append(list, RuleChange{After: next, Works: after.ruleActive(next)})
		}
	}
	return list
}

// hasOwner reports whether a rule passes CheckOwner. If not, the stored rule rejects new logins, but its
// existing certificates stay valid.
func hasOwner(r *pb.LoginRule) bool { return r.CheckOwner() == nil }

// compareCertificates fills in Invalidated and Unrevoked.
func (e *Effect) compareCertificates() {
	authDisabled := !e.after.Auth.Enabled()
	for _, c := range e.after.Certificates {
		invalidated := e.before.valid(c) && !e.after.valid(c)
		switch {
		case authDisabled && e.after.acceptedWithoutAuth(c):
			regainsAccess := e.disablesAuth() && c.GetNameless()
			if invalidated || regainsAccess {
				e.Unrevoked = append(e.Unrevoked, c)
			}
		case invalidated, e.before.acceptedWithoutAuth(c) && !e.after.acceptedWithoutAuth(c):
			e.Invalidated = append(e.Invalidated, c)
		}
	}
}

// OtherCredentials are the ways in which a user can still log in after its password is changed, or some of its
// certificates are revoked.
type OtherCredentials struct {
	User         string
	Password     bool
	Certificates []*pb.CertificateRecord
	Rules        []string
}

// otherCredentials returns the remaining credentials of each user whose password is changed or whose
// certificates are revoked, sorted by name.
func (e *Effect) otherCredentials() (list []OtherCredentials) {
	users := maps.Clone(e.after.invalidated.revoked)
	for _, c := range e.Invalidated {
		if e.after.invalidated.serials[c.GetSerial()] && holderOf(c) != "" {
			users[c.GetSubject()] = true
		}
	}
	for _, u := range e.Users {
		if u.NewPassword {
			users[u.Name] = true
		}
	}

	for _, name := range slices.Sorted(maps.Keys(users)) {
		u := e.after.Auth.User(name)
		subject := SubjectOf(name)
		others := OtherCredentials{
			User:         name,
			Password:     e.after.invalidated.revoked[name] && u != nil && u.HasPassword(),
			Certificates: e.after.validWhere(func(c *pb.CertificateRecord) bool { return holderOf(c) == subject }),
		}
		for _, r := range e.after.Rules {
			if r.GetUser() == name && e.after.ruleActive(r) && hasOwner(r) {
				others.Rules = append(others.Rules, r.GetName())
			}
		}
		list = append(list, others)
	}
	return list
}

// Lockout says why the caller is no longer an administrator after a change.
type Lockout int

// The reasons for a lockout.
const (
	NoLockout Lockout = iota
	CallerUnknown
	CallerAnonymous
	CallerNotAUser
	CallerNotRoot
	CertificateInvalid
	PasswordInvalid
	LoginRequired
)

// lockoutOf returns why the caller cannot administer the cluster after a change, or NoLockout.
func lockoutOf(before, after *State, caller Caller) Lockout {
	callerCert := after.certificate(caller.Serial)
	ruleInactive := callerCert.GetLoginRule() != "" && !after.ruleActive(after.rule(callerCert.GetLoginRule()))
	byCertificate := !caller.Password && after.NoInventory == nil
	userRevoked := after.invalidated.revoked[holderOf(callerCert)] || (byCertificate && after.invalidated.revoked[caller.User])
	user := after.Auth.User(caller.User)
	// This request has verified the caller's login, unless authentication was disabled or the user is recreated.
	loginUnverified := after.invalidated.users[caller.User] || !before.Auth.Enabled()

	switch {
	case after.revokes(callerCert), userRevoked, ruleInactive:
		return CertificateInvalid
	case !after.Auth.Enabled() && caller.NeedsLogin:
		return LoginRequired
	case !after.Auth.Enabled():
		return NoLockout
	case caller.Unknown:
		return CallerUnknown
	case caller.User == "":
		return CallerAnonymous
	case user == nil:
		return CallerNotAUser
	case byCertificate && after.invalidated.holders[SubjectOf(caller.User)]:
		return CertificateInvalid
	case caller.Password && !user.HasPassword() && loginUnverified:
		return PasswordInvalid
	case !isRoot(user):
		return CallerNotRoot
	}
	return NoLockout
}
