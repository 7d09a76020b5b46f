package auth

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// issuePrefix is the prefix of the privileges to issue certificates for others, such as "issue client app-*
// max 20" and "issue server *.example.com max 5".
const issuePrefix = "issue "

// maxQuota limits the number in such a privilege.
const maxQuota = 10000

// quotaOf returns the quota in a privilege to issue certificates, nil for any other text. Each privilege
// has only one valid spelling.
func quotaOf(right string) *conclavepb.Quota {
	words := strings.Fields(right)
	if len(words) != 5 || words[0] != "issue" || words[3] != "max" {
		return nil
	}

	q := &conclavepb.Quota{Profile: words[1], Names: words[2]}
	n, err := strconv.Atoi(words[4])
	q.Max = uint32(n)
	inRange := err == nil && 1 <= n && n <= maxQuota
	if !inRange || right != rightToIssue(q) {
		return nil
	}

	// A wildcard is allowed only at the end of a client's name, or as the first label of a server's.
	name := strings.TrimSuffix(q.Names, "*")
	if q.Profile == "server" {
		name = strings.TrimPrefix(q.Names, "*.")
		if name == "" || q.Names != strings.ToLower(q.Names) {
			return nil
		}
	}

	otherProfile := q.Profile != "server" && q.Profile != "client"
	if strings.Contains(name, "*") || otherProfile {
		return nil
	}
	return q
}

// rightToIssue returns the privilege with this quota, such as "issue client app-* max 20".
func rightToIssue(q *conclavepb.Quota) string {
	return issuePrefix + q.GetProfile() + " " + q.GetNames() + " max " + strconv.Itoa(int(q.GetMax()))
}

// IsIssue reports whether a privilege allows issuing certificates for others.
func IsIssue(right string) bool { return quotaOf(right) != nil }

// Replaces reports whether granting a privilege replaces an old one. It does if both allow issuing the
// same certificates, with different limits.
func Replaces(right, old string) bool {
	a, b := quotaOf(right), quotaOf(old)
	sameCertificates := a != nil && b != nil && a.Profile == b.Profile && a.Names == b.Names
	return sameCertificates && a.Max != b.Max
}

// Covers reports whether a privilege to issue certificates covers this one: its profile, its common name
// and all its hosts. Privilege escalation through the named user is checked elsewhere.
func Covers(right string, r *conclavepb.IssueRequest) bool {
	q := quotaOf(right)
	uncovered := func(name string) bool { return !q.Covers(name) }
	sameProfile := q != nil && q.Profile == r.GetProfile()
	return sameProfile && q.Covers(r.GetCn()) && !slices.ContainsFunc(r.GetHosts(), uncovered)
}

// matchingQuotas returns the quotas of a user that cover a certificate.
func (u *User) matchingQuotas(r *conclavepb.IssueRequest) (out []*conclavepb.Quota) {
	for _, right := range u.privileges {
		if Covers(right, r) {
			out = append(out, quotaOf(right))
		}
	}
	return out
}

// Quotas returns the limits on how many certificates like r a user may issue. There are none for
// root, for a renewal, and while authentication is off. Error: ErrPermissionDenied if the user may
// not issue it.
func (v *View) Quotas(user string, r *conclavepb.IssueRequest) ([]*conclavepb.Quota, error) {
	u := v.User(user)
	switch {
	case !v.enabled, u != nil && (u.root || u.canRenew(r)):
		return nil, nil
	case u == nil || !(access{view: v, user: u}).canIssue(r):
		return nil, ErrPermissionDenied
	}
	return u.matchingQuotas(r), nil
}

// canIssue reports whether a user without the role root may issue a certificate.
func (a access) canIssue(r *conclavepb.IssueRequest) bool {
	if a.user.canRenew(r) {
		return true
	}
	if r.GetLifetimeSeconds() > maxLifetime || len(a.user.matchingQuotas(r)) == 0 {
		return false
	}
	return r.GetProfile() != "client" || a.view.mayIssueFor(a.view.User(r.GetCn()), a.user)
}

// mayIssueFor reports whether issuer, who is not root, may issue a certificate for user. That must not escalate the
// privileges of issuer. So user must exist, because an unused name may later belong to anybody. And user must have
// no privilege to issue certificates, because that has its own quota.
func (v *View) mayIssueFor(user, issuer *User) bool {
	if user == nil || user.root || !issuer.grant.includes(user.grant) {
		return false
	}
	return user == issuer || !slices.ContainsFunc(user.privileges, func(right string) bool {
		return !slices.Contains(issuer.privileges, right) || IsIssue(right)
	})
}

// CheckLoginRule returns an error unless the user of a login rule exists, and has the role root only if the
// rule allows it. Such a user could create access that outlasts the rule.
func (v *View) CheckLoginRule(r *conclavepb.LoginRule) error {
	switch u := v.User(r.GetUser()); {
	case u == nil:
		return fmt.Errorf("user %q does not exist", r.GetUser())
	case u.root && !r.GetAllowRoot():
		return fmt.Errorf("user %q has the role root, so a caller could create lasting access; use another user, or set allow-root on the rule", u.name)
	}
	return nil
}

// CheckJoinToken returns an error if the administrator who created a join token could no longer create it.
func (v *View) CheckJoinToken(t *conclavepb.JoinToken) error {
	creator := v.User(t.GetBy())
	isRoot := creator != nil && creator.root
	if t.GetByAdministrator() && v.enabled && !isRoot {
		return fmt.Errorf("join token %x was created by user %q, who no longer has the role root", t.GetId(), t.GetBy())
	}
	return nil
}
