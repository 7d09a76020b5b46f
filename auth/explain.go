package auth

import (
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
)

// A Reason is a permission that allows a request, and the role that has it.
type Reason struct {
	Role       string
	Permission *authpb.Permission
}

// Explain returns the permissions by which a user with these roles may read all keys of a range,
// or with write change them. roles are the user's roles with their permissions. The result has as
// few permissions as possible, in the order of their keys. It is nil exactly when Authorize would
// deny the request.
func Explain(roles map[string][]*authpb.Permission, write bool, key, end []byte) []Reason {
	if _, ok := roles[Root]; ok {
		return []Reason{{Root, rootPermissions[0]}}
	}

	want := authpb.Permission_READ
	if write {
		want = authpb.Permission_WRITE
	}
	var candidates []Reason
	for role, perms := range roles {
		for _, p := range perms {
			if t := p.GetPermType(); t == want || t == authpb.Permission_READWRITE {
				candidates = append(candidates, Reason{role, p})
			}
		}
	}

	slices.SortFunc(candidates, func(a, b Reason) int { // the result does not depend on the map's order
		return cmp.Or(cmp.Compare(string(a.Permission.GetKey()), string(b.Permission.GetKey())), cmp.Compare(a.Role, b.Role))
	})
	return minimalCover(candidates, spanOf(key, end))
}

// minimalCover returns the fewest permissions that together cover a span, or the first key of an empty
// one. It always picks the permission that reaches the farthest.
func minimalCover(candidates []Reason, s span) []Reason {
	var picked []Reason
	for firstUncovered := s.lo; ; {
		best := -1
		reach := "" // the end of the best candidate; empty if it is unbounded
		for i, r := range candidates {
			p := spanOf(r.Permission.GetKey(), r.Permission.GetRangeEnd())
			covers := p.lo <= firstUncovered && p.endsAfter(firstUncovered)
			reachesFarther := best < 0 || (reach != "" && p.endsAfter(reach))
			if covers && reachesFarther {
				best = i
				reach = p.hi
			}
		}

		if best < 0 {
			return nil
		}
		picked = append(picked, candidates[best])
		reachesEnd := s.hi != "" && s.hi <= reach
		if reach == "" || reachesEnd {
			return picked
		}
		firstUncovered = reach
	}
}
