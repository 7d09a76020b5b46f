package effect

import (
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// maxPairs bounds how many pairs of an issuer and another user compareIssuers checks.
const maxPairs = 200_000

// IssuerChange lists the users for whom a user with the right to issue certificates can newly, or no longer, do so.
// That depends on the permissions of both.
type IssuerChange struct {
	Name         string
	Gained, Lost []string
}

// compareIssuers checks each pair of users of which at least one is among changed. It leaves out users that are
// added or deleted. complete is false if there are too many pairs.
func compareIssuers(before, after *auth.View, all, changed []string) (list []IssuerChange, complete bool) {
	pairs := 0
	for _, name := range issuers(before, after, all) {
		subjects := changed
		if _, found := slices.BinarySearch(changed, name); found {
			subjects = all
		}
		pairs += len(subjects)
		if pairs > maxPairs {
			return list, false
		}

		c := IssuerChange{Name: name}
		for _, subject := range subjects {
			if subject == name || before.User(subject) == nil || after.User(subject) == nil {
				continue
			}
			switch could, can := mayIssue(before, name, subject), mayIssue(after, name, subject); {
			case can && !could:
				c.Gained = append(c.Gained, subject)
			case could && !can:
				c.Lost = append(c.Lost, subject)
			}
		}
		if len(c.Gained)+len(c.Lost) > 0 {
			list = append(list, c)
		}
	}
	return list, true
}

// issuers returns the users that have a right to issue certificates in either state, and are root in neither.
func issuers(before, after *auth.View, all []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool {
		if isRoot(before.User(name)) || isRoot(after.User(name)) || after.User(name) == nil {
			return true
		}
		return !hasIssueRight(before, name) && !hasIssueRight(after, name)
	})
}

func hasIssueRight(v *auth.View, user string) bool {
	return slices.ContainsFunc(rolesOf(v.User(user)), func(role string) bool {
		return v.Role(role) != nil && slices.ContainsFunc(v.Role(role).Rights(), auth.IsIssue)
	})
}

func mayIssue(v *auth.View, user, subject string) bool {
	_, err := v.Quotas(user, &pb.IssueRequest{Profile: "client", Cn: subject})
	return err == nil
}

// coversNames reports whether two rights are equal, or the first allows issuing for all names of the second.
func coversNames(right, other string) bool {
	if !auth.IsIssue(other) {
		return right == other
	}
	words := strings.Fields(other)                    // issue PROFILE NAMES max NUMBER
	example := strings.Replace(words[2], "*", " ", 1) // only a * matches a space
	return auth.Covers(right, &pb.IssueRequest{Profile: words[1], Cn: example})
}
