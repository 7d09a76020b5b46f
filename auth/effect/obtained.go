package effect

import (
	"maps"
	"slices"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Obtained has the valid credentials of others whose keys a user may hold.
type Obtained struct {
	User string
	// Certificates are those that the user requested for others, directly or through a join token, and those that
	// were requested with one of them. If the origin of a renewal is not recorded, it is included if the user
	// obtained an earlier certificate for the same name.
	Certificates []*pb.CertificateRecord
	// Exempt would be among Certificates, but are the caller's own, or descend from it.
	Exempt []*pb.CertificateRecord
	// Untraced are the other renewals of unknown origin, for names for which the user could issue certificates.
	Untraced []*pb.CertificateRecord
	// JoinTokens are those that the user created, and nobody has used.
	JoinTokens []*pb.JoinToken
}

// ObtainedBy returns what cert revoke --issued-by revokes or spares, and findings about what it leaves.
// own is the serial number of the caller's certificate.
func (s *State) ObtainedBy(user, own string) (o Obtained, left []*pb.AccessFinding) {
	o = s.lineage().obtainedBy(s, user, own)
	r := &report{Effect: &Effect{before: s, after: s, caller: Caller{Serial: own}}}
	r.leftByRevocation(o)
	return o, r.findings
}

// lineage is an index of who requested which certificate. It leaves out those of members.
type lineage struct {
	state     *State
	requested map[string][]*pb.CertificateRecord // by the user who requested them
	children  map[string][]*pb.CertificateRecord // by the serial number with which they were requested
	untraced  map[string][]*pb.CertificateRecord // renewals of a certificate that is not in the inventory, by holder
	renews    map[string]string                  // the serial number of the predecessor, for each renewal
}

func (s *State) lineage() *lineage {
	type index = map[string][]*pb.CertificateRecord
	l := &lineage{state: s, requested: index{}, children: index{}, untraced: index{}, renews: map[string]string{}}
	recorded := map[string]bool{}
	for _, c := range s.Certificates {
		recorded[c.GetSerial()] = c.GetProfile() != ""
	}

	for _, c := range s.Certificates {
		if c.GetMember() != 0 || c.GetLoginRule() != "" || c.GetBy() == "" {
			continue
		}

		requester := SubjectOf(requesterOf(c))
		parent := c.GetRequestedWith()
		l.children[parent] = append(l.children[parent], c)
		if requester != holderOf(c) {
			l.requested[requester] = append(l.requested[requester], c)
			continue
		}

		// A certificate that its own holder has requested is a renewal.
		l.renews[c.GetSerial()] = parent
		if !recorded[parent] {
			l.untraced[requester] = append(l.untraced[requester], c)
		}
	}
	return l
}

// obtainedBy takes the user's rights from before. own is the serial number of the caller's certificate.
func (l *lineage) obtainedBy(before *State, user, own string) Obtained {
	o := Obtained{User: user}
	callerSerials := l.family(l.withPredecessors(own), user)
	traced := map[string]bool{}
	for _, c := range l.descendants(l.requested[SubjectOf(user)], user) {
		traced[c.GetSerial()] = true
		if callerSerials[c.GetSerial()] {
			o.Exempt = append(o.Exempt, c)
		} else {
			o.Certificates = append(o.Certificates, c)
		}
	}

	o.Untraced = slices.DeleteFunc(l.untracedWithinReach(before, user), func(c *pb.CertificateRecord) bool {
		return traced[c.GetSerial()]
	})

	for _, t := range l.state.JoinTokens {
		if l.state.usable(t) && t.GetBy() == user && !l.state.invalidated.holders[SubjectOf(t.GetUser())] {
			o.JoinTokens = append(o.JoinTokens, t)
		}
	}
	return o
}

// withPredecessors returns a serial number, which may be empty, and those of which it is a renewal.
func (l *lineage) withPredecessors(serial string) (serials []string) {
	for serial != "" && !slices.Contains(serials, serial) {
		serials = append(serials, serial)
		serial = l.renews[serial]
	}
	return serials
}

// family returns the caller's serial numbers, and those that are known to descend from them. It stops at what a
// user requested with a descendant: having issued that user's certificate must not spare all it obtained.
func (l *lineage) family(own []string, user string) map[string]bool {
	found := map[string]bool{}
	for queue := slices.Clone(own); len(queue) > 0; queue = queue[1:] {
		if found[queue[0]] {
			continue
		}
		found[queue[0]] = true
		for _, c := range l.children[queue[0]] {
			if slices.Contains(own, queue[0]) || SubjectOf(requesterOf(c)) != SubjectOf(user) {
				queue = append(queue, c.GetSerial())
			}
		}
	}
	return found
}

// descendants returns the valid certificates among roots and what may descend from them, except a user's own.
func (l *lineage) descendants(roots []*pb.CertificateRecord, user string) (valid []*pb.CertificateRecord) {
	seen := map[*pb.CertificateRecord]bool{}
	for queue := slices.Clone(roots); len(queue) > 0; queue = queue[1:] {
		c := queue[0]
		if seen[c] {
			continue
		}
		seen[c] = true

		if l.state.valid(c) && holderOf(c) != SubjectOf(user) {
			valid = append(valid, c)
		}

		queue = append(queue, l.children[c.GetSerial()]...)
		for _, renewal := range l.untraced[holderOf(c)] {
			if renewal.GetIssued() >= c.GetIssued() {
				queue = append(queue, renewal)
			}
		}
	}
	return valid
}

// obtainedByRevokedUsers returns an Obtained for each user that is deleted or demoted, or whose certificates are all revoked.
func (e *Effect) obtainedByRevokedUsers() (list []Obtained) {
	leavers := map[string]bool{}
	maps.Copy(leavers, e.after.invalidated.revoked)
	for _, u := range e.Users {
		if u.Deleted || e.demotes(u.Name) {
			leavers[u.Name] = true
		}
	}
	if len(leavers) == 0 {
		return nil
	}
	l := e.after.lineage()
	for _, user := range slices.Sorted(maps.Keys(leavers)) {
		list = append(list, l.obtainedBy(e.before, user, e.caller.Serial))
	}
	return list
}

// demotes reports whether a user loses the role root, or the right to issue certificates for some names.
func (e *Effect) demotes(user string) bool {
	old := e.before.Auth.User(user)
	next := e.after.Auth.User(user)
	if isRoot(old) || isRoot(next) {
		return !isRoot(next)
	}
	if !hasIssueRight(e.before.Auth, user) {
		return false
	}
	kept := accessBy(grantsOf(e.after.Auth, next)).Rights
	return slices.ContainsFunc(grantsOf(e.before.Auth, old), func(g Grant) bool {
		covers := func(right string) bool { return coversNames(right, g.Right) }
		return auth.IsIssue(g.Right) && !slices.ContainsFunc(kept, covers)
	})
}

// untracedWithinReach returns the valid renewals of unknown origin whose first certificate a user may have issued.
// The inventory drops that certificate a day after it expires.
func (l *lineage) untracedWithinReach(before *State, user string) []*pb.CertificateRecord {
	if !isRoot(before.Auth.User(user)) && !hasIssueRight(before.Auth, user) {
		return nil
	}
	var roots []*pb.CertificateRecord
	enforced := before.Auth.Enforced()
	for _, holder := range slices.Sorted(maps.Keys(l.untraced)) {
		if mayIssue(enforced, user, holder) {
			roots = append(roots, l.untraced[holder]...)
		}
	}
	return l.descendants(roots, user)
}
