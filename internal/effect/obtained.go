package effect

import (
	"maps"
	"slices"
	"strings"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Obtained has the valid credentials of others whose keys a user may hold.
type Obtained struct {
	User string
	// Certificates is the result of State.ObtainedBy.
	Certificates []*pb.CertificateRecord
	// Untraced are the other renewals of unknown origin, for names for which the user could issue certificates.
	Untraced []*pb.CertificateRecord
	// JoinTokens are those that the user created, and nobody has used.
	JoinTokens []*pb.JoinToken
}

// ObtainedBy returns the valid certificates that a user requested for others, directly or through a join token, and
// those that were requested with one of them. If the origin of a renewal is not recorded, it is included if the user
// obtained an earlier certificate for the same name.
func (s *State) ObtainedBy(user string) []*pb.CertificateRecord {
	return s.lineage().obtainedBy(user)
}

// lineage is an index of who requested which certificate. It leaves out those of members.
type lineage struct {
	state     *State
	requested map[string][]*pb.CertificateRecord // by the user who requested them
	children  map[string][]*pb.CertificateRecord // by the serial number with which they were requested
	untraced  map[string][]*pb.CertificateRecord // renewals of a certificate that is not in the inventory, by holder
}

func (s *State) lineage() *lineage {
	type index = map[string][]*pb.CertificateRecord
	l := &lineage{state: s, requested: index{}, children: index{}, untraced: index{}}
	recorded := map[string]bool{}
	for _, c := range s.Certificates {
		recorded[c.GetSerial()] = c.GetProfile() != ""
	}
	for _, c := range s.Certificates {
		if c.GetMember() != 0 || c.GetLoginRule() != "" || c.GetBy() == "" {
			continue
		}
		by, _, _ := strings.Cut(c.GetBy(), ", join token ")
		by = subjectOf(by)
		parent := c.GetRequestedWith()
		l.children[parent] = append(l.children[parent], c)
		if by != holderOf(c) {
			l.requested[by] = append(l.requested[by], c)
		} else if !recorded[parent] {
			l.untraced[by] = append(l.untraced[by], c)
		}
	}
	return l
}

func (l *lineage) obtainedBy(user string) []*pb.CertificateRecord {
	return l.descendants(l.requested[subjectOf(user)], user)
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
		if l.state.valid(c) && holderOf(c) != subjectOf(user) {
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

// obtainedByLeavers returns an Obtained for each user that was deleted, or whose certificates were all revoked.
func obtainedByLeavers(before, after *State) (list []Obtained) {
	leavers := maps.Clone(after.ended.revoked)
	maps.Copy(leavers, after.ended.users)
	if len(leavers) == 0 {
		return nil
	}
	l := after.lineage()
	for _, user := range slices.Sorted(maps.Keys(leavers)) {
		o := Obtained{User: user, Certificates: l.obtainedBy(user)}
		o.Untraced = slices.DeleteFunc(l.untracedWithinReach(before, user), func(c *pb.CertificateRecord) bool {
			return slices.Contains(o.Certificates, c)
		})
		for _, t := range after.JoinTokens {
			usable := t.GetUsed() == 0 && t.GetRevoked() == 0 && t.GetNotAfter() > after.Now
			if usable && t.GetBy() == user && !after.ended.holders[subjectOf(t.GetUser())] {
				o.JoinTokens = append(o.JoinTokens, t)
			}
		}
		list = append(list, o)
	}
	return list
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
