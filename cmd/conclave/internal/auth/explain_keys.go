package auth

import (
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// keyAccess is reading or writing a range of keys.
type keyAccess struct {
	key, end string
	write    bool
}

func (k keyAccess) String() string {
	verb := "read "
	if k.write {
		verb = "write "
	}
	return verb + term.Escape(effect.SpanOf([]byte(k.key), []byte(k.end)).String())
}

// grantedBy returns the permissions that allow the access, or nil if it is denied.
func (k keyAccess) grantedBy(r userRoles) []auth.Reason {
	return auth.Explain(r.permissions(), k.write, []byte(k.key), []byte(k.end))
}

// below reports whether the access begins with a key, but is not to that key alone.
func (k keyAccess) below(key string) bool {
	return strings.HasPrefix(k.key, key) && (k.key != key || k.end != "")
}

func grantText(p *authpb.Permission) string {
	return strings.ToLower(p.GetPermType().String()) + " " + effect.SpanOf(p.GetKey(), p.GetRangeEnd()).String()
}

// explainKeys reports, for each required access, which roles grant it or that none does.
func (r userRoles) explainKeys(user string, needs []keyAccess) (text string, allowed bool) {
	var b strings.Builder
	user = term.ShowSpaces(user)
	allowed = true
	for _, need := range needs {
		reasons := need.grantedBy(r)
		if reasons == nil {
			allowed = false
			b.WriteString(term.Escapef("denied: user %s may not %s with its roles (%s)\n", user, need, term.JoinNames(r.names())))
			b.WriteString("\t" + r.nearest(need) + "\n")
			continue
		}
		b.WriteString(term.Escapef("allowed: user %s may %s\n", user, need))
		for _, reason := range reasons {
			b.WriteString(term.Escapef("\tby role %s: %s\n", term.ShowSpaces(reason.Role), grantText(reason.Permission)))
		}
	}
	return b.String(), allowed
}

// nearest describes the permission that comes closest to allowing an access.
func (r userRoles) nearest(need keyAccess) string {
	text := "the user has no permissions on keys"
	permissions := r.permissions()
	var best []int
	for _, role := range r.names() {
		for _, p := range permissions[role] {
			if score := closeness(p, need); slices.Compare(score, best) > 0 {
				best = score
				text = term.Escapef("nearest permission: %s (role %s)", grantText(p), term.ShowSpaces(role))
				if len(p.GetRangeEnd()) == 0 && need.below(string(p.GetKey())) {
					text += ", which is a single key, granted without --prefix"
				}
			}
		}
	}
	return text
}

// closeness ranks a permission: by how many levels of its key match, whether it contains the key, how many bytes
// match, whether it has the required type, and last by brevity. A leading slash is ignored, since it is easily missed.
func closeness(p *authpb.Permission, need keyAccess) []int {
	key, end := string(p.GetKey()), string(p.GetRangeEnd())
	grantedKey := strings.TrimPrefix(key, "/")
	neededKey := strings.TrimPrefix(need.key, "/") + "/"
	var common, contains, sameType int
	for common < min(len(grantedKey), len(neededKey)) && grantedKey[common] == neededKey[common] {
		common++
	}

	endsAfter := end == openEnd || need.key < end
	if key == need.key || (key < need.key && endsAfter) {
		contains = 1
	}
	if t := p.GetPermType(); t == authpb.READWRITE || (t == authpb.WRITE) == need.write {
		sameType = 1
	}
	return []int{strings.Count(neededKey[:common], "/"), contains, common, sameType, -len(key)}
}
