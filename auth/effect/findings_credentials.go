package effect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// promoted lists the certificates that exist already for users who are added, or become root.
func (r *report) promoted() {
	holders := map[string]bool{}
	for _, u := range r.Users {
		holders[SubjectOf(u.Name)] = u.Added || u.Gained.Administer
	}
	list := r.after.validWhere(func(c *pb.CertificateRecord) bool { return holders[holderOf(c)] && c.GetLoginRule() == "" })
	if len(list) == 0 || r.disablesAuth() {
		return
	}

	f := r.add(KindGain, "these existing certificates get their user's new access")
	f.Details = r.certificateLines(list)
	f.Surprise = r.before.Auth.Enabled() && slices.ContainsFunc(list, func(c *pb.CertificateRecord) bool {
		requester := r.before.Auth.User(requesterOf(c))
		return requester != nil && !isRoot(requester)
	})
}

// unrevoked reports the certificates of deleted users that are not revoked. Its suggested commands never revoke
// the caller's certificate, or that of a new user with the same name.
func (r *report) unrevoked() {
	if len(r.Unrevoked) == 0 {
		return
	}

	f := r.add(KindCertificates, "these certificates of deleted users never log in again, "+
		"but have full access while authentication is disabled")
	f.Details = r.certificateLines(r.Unrevoked)
	f.Surprise = true

	inUse := map[string]bool{SubjectOf(r.caller.User): true}
	for _, c := range r.after.Certificates {
		if r.after.valid(c) || c.GetSerial() == r.caller.Serial {
			inUse[holderOf(c)] = true
		}
	}

	for _, c := range r.Unrevoked {
		holder := holderOf(c)
		switch {
		case c.GetSerial() == r.caller.Serial:
		case holder == "", inUse[holder], r.after.Auth.User(holder) != nil:
			f.Commands = append(f.Commands, command("cert", "revoke", "--only", c.GetSerial()))
		default:
			f.Commands = append(f.Commands, command("cert", "revoke", "--user", holder))
		}
	}

	slices.Sort(f.Commands)
	f.Commands = slices.Compact(f.Commands)
	if len(f.Commands) > 0 {
		f.Advice = "To revoke them, run:"
	}
}

func (r *report) invalidated() {
	var revoked, nameless []*pb.CertificateRecord
	for _, c := range r.Invalidated {
		if r.after.acceptedWithoutAuth(c) {
			nameless = append(nameless, c)
		} else {
			revoked = append(revoked, c)
		}
	}

	r.addInvalidated(revoked, "these certificates stop working permanently")
	r.addInvalidated(nameless, "these certificates never log in again, but are not revoked, so they can still connect")
}

func (r *report) addInvalidated(list []*pb.CertificateRecord, text string) {
	if len(list) > 0 {
		f := r.add(KindCertificates, "%s", text)
		f.Details = r.certificateLines(list)
		f.Surprise = true
		f.Irreversible = true
	}
}

func (r *report) revokedTokens() {
	var lines []string
	for _, t := range r.before.JoinTokens {
		if r.before.works(t) && !r.after.works(t) {
			lines = append(lines, term.Escapef("%s, for %q", tokenLine(t), cmp.Or(t.GetUser(), t.GetName())))
		}
	}

	if len(lines) > 0 {
		f := r.add(KindCertificates, "these unused join tokens stop working")
		f.Details = lines
		f.Surprise = true
	}
}

func (r *report) others(o OtherCredentials) {
	if o.Password {
		r.addForUser(o.User, KindRemains, "can still log in with its password").Surprise = true
	}
	lines := r.certificateLines(o.Certificates)
	for _, rule := range o.Rules {
		lines = append(lines, fmt.Sprintf("login rule %q", rule))
	}
	if len(lines) > 0 {
		f := r.addForUser(o.User, KindOtherCredentials, "can still log in with")
		f.Details = lines
		f.Surprise = true
	}
}

func (r *report) obtained(o Obtained) {
	if len(o.Certificates) > 0 {
		f := r.addForUser(o.User, KindObtained, "obtained certificates for others, and may hold their keys; "+
			"they and their possible renewals stay valid")
		f.Details = r.certificateLines(o.Certificates)
		f.Surprise = true
		f.Advice = "First replace those that are in use. Then, to revoke them, run (--dry-run shows the effect):"
		f.Commands = []string{command("cert", "revoke", "--issued-by", o.User)}
	}
	r.leftByRevocation(o)

	var revocations []string
	for _, t := range o.JoinTokens {
		if r.after.works(t) {
			revocations = append(revocations, command("join-token", "revoke", fmt.Sprintf("%x", t.GetId())))
		}
	}
	if len(revocations) > 0 {
		f := r.addForUser(o.User, KindObtained, "created join tokens that can still be used")
		f.Advice = "To revoke them, run:"
		f.Commands = revocations
		f.Surprise = true
	}
}

// leftByRevocation reports what cert revoke --issued-by does not revoke.
func (r *report) leftByRevocation(o Obtained) {
	if len(o.Exempt) > 0 {
		f := r.addForUser(o.User, KindObtained, "may hold the keys of these certificates, "+
			"but cert revoke --issued-by spares your own, and those issued with it")
		f.Details = r.certificateLines(o.Exempt)
		f.Surprise = true
		f.Advice = "To replace them, get a new certificate from another administrator, or with the cluster secret; " +
			"a renewal is not enough. Use it to issue the others again, and then to run cert revoke --issued-by."
	}

	if len(o.Untraced) > 0 {
		f := r.addForUser(o.User, KindObtained, "could issue certificates for these names, "+
			"and the cluster no longer knows who obtained the originals of these renewals")
		f.Details = r.certificateLines(o.Untraced)
		f.Surprise = true
		f.Advice = "To revoke one, first replace it if it is in use, and then run:"
		f.Commands = []string{command("cert", "revoke", "--only", "SERIAL")}
	}
}

// oldAccess warns that a revocation or deletion does not affect access that the built-in CA does not control.
func (r *report) oldAccess() {
	ended := r.after.invalidated
	if len(ended.holders)+len(ended.serials)+len(ended.members)+len(ended.rules) == 0 {
		return
	}
	for _, text := range r.before.OldAccess {
		r.add(KindOldAccess, "%s", text).Surprise = true
	}
}

// unknownName warns about a name that matches nothing, so that a typo does not suggest that nothing is left to revoke.
func (r *report) unknownName(user string) {
	if !slices.Contains(r.before.Names(), SubjectOf(user)) {
		const text = "no certificate, join token or user is named %q: check the name with conclave cert list"
		r.add(KindUnknownName, text, user).Surprise = true
	}
}

func (r *report) certificateLines(list []*pb.CertificateRecord) (lines []string) {
	for _, c := range list {
		expiry := time.Unix(c.GetNotAfter(), 0).UTC().Format(time.DateOnly)
		line := term.Escapef("%s certificate %s of %q, expires %s", c.GetProfile(), c.GetSerial(), c.GetSubject(), expiry)
		if c.GetBy() != "" {
			line += ", issued by " + term.Escape(c.GetBy())
		}
		if c.GetSerial() == r.caller.Serial {
			line += " (yours)"
		}
		lines = append(lines, strings.TrimSpace(line)) // the profile may be unknown
	}
	return lines
}
