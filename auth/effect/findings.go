package effect

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The kinds of findings.
const (
	KindGain             = "gain"
	KindLoss             = "loss"
	KindRemains          = "remains"
	KindUser             = "user"
	KindRule             = "rule"
	KindCertificates     = "certificates"
	KindOtherCredentials = "other-credentials" //nolint:gosec // not a credential
	KindObtained         = "obtained"
	KindOldAccess        = "old-access"
	KindLockout          = "lockout"
	KindUnknownName      = "unknown-name"
	KindNote             = "note"
)

// report collects the findings of an Effect.
type report struct {
	*Effect
	findings []*pb.AccessFinding
}

// findings describes the effect. The texts are in the present tense, so that they suit both a dry run and a real
// one, and contain no control characters.
func (e *Effect) findings() []*pb.AccessFinding {
	r := &report{Effect: e}
	r.authentication()
	for _, u := range e.Users {
		r.account(u)
		r.access(u)
	}
	r.issuers()

	for _, c := range e.Rules {
		r.rule(c)
	}
	r.promoted()

	r.invalidated()
	r.revokedTokens()
	r.unrevoked()
	for _, o := range e.Others {
		r.others(o)
	}
	for _, o := range e.Obtained {
		r.obtained(o)
	}
	for _, user := range slices.Sorted(maps.Keys(e.after.invalidated.revoked)) {
		r.unknownName(user)
	}

	r.oldAccess()
	r.lockout()
	r.notes()

	for _, role := range e.after.Auth.Roles() {
		r.nesting(role)
	}
	return r.findings
}

func (r *report) add(kind, format string, operands ...any) *pb.AccessFinding {
	f := &pb.AccessFinding{Kind: kind, Text: term.Escape(fmt.Sprintf(format, operands...))}
	r.findings = append(r.findings, f)
	return f
}

// addForUser adds a finding about a user.
func (r *report) addForUser(user, kind, text string) *pb.AccessFinding {
	f := r.add(kind, "user %s: %s", term.ShowSpaces(user), text)
	f.User = strings.ToValidUTF8(user, "\uFFFD")
	return f
}

func (r *report) authentication() {
	switch {
	case r.enablesAuth():
		r.add(KindLoss, "clients without a user, or with a certificate that matches no user: lose all access")
	case r.disablesAuth():
		r.add(KindGain, "every client that can connect: gains full access").Surprise = true
	}
}

func (r *report) account(u UserChange) {
	switch {
	case u.Deleted && u.Added:
		r.addForUser(u.Name, KindUser, "is deleted and added again").Irreversible = true
	case u.Deleted:
		r.addForUser(u.Name, KindUser, "is deleted").Irreversible = true
	case u.Added:
		r.addForUser(u.Name, KindUser, "is added")
	case u.FirstPassword:
		r.addForUser(u.Name, KindUser, "gets a password; its certificates stay valid")
	case u.NewPassword && r.after.Auth.User(u.Name).HasPassword():
		r.addForUser(u.Name, KindUser, "its old password and its tokens stop working")
	case u.NewPassword:
		r.addForUser(u.Name, KindUser, "was added with --no-password, so the new password does not work").Surprise = true
	}
}

func (r *report) access(u UserChange) {
	user := r.after.Auth.User(u.Name)
	switch {
	case r.disablesAuth(): // the same for everybody
	case r.enablesAuth() && isRoot(user):
		r.addForUser(u.Name, KindRemains, "keeps full access (role root)")
	case u.Gained.Administer:
		r.addForUser(u.Name, KindGain, "gains full access (role root)")
	case !u.Gained.empty():
		r.addForUser(u.Name, KindGain, "gains "+u.Gained.String())
	}

	switch {
	case u.Lost.Administer:
		switch kept := grantsOf(r.after.Auth, user); {
		case len(kept) > 0:
			r.addForUser(u.Name, KindLoss, "loses all access except").Details = grantLines(kept)
		case r.enablesAuth():
			r.addForUser(u.Name, KindLoss, "loses all access (no permissions)")
		default:
			r.addForUser(u.Name, KindLoss, "loses all access (had the role root)")
		}
	case !u.Lost.empty() && u.Replaced:
		const why = ", because a permission replaces the role's previous one on the same keys"
		r.addForUser(u.Name, KindLoss, "loses "+u.Lost.String()+why).Surprise = true
	case !u.Lost.empty():
		r.addForUser(u.Name, KindLoss, "loses "+u.Lost.String())
	}

	if len(u.Remaining) > 0 {
		f := r.addForUser(u.Name, KindRemains, "still has access through")
		f.Details = grantLines(u.Remaining)
		f.Surprise = true
	}
}

// nesting reports the permissions of a role that read as restrictions, if they or those around them are new.
func (r *report) nesting(role string) {
	old := r.before.Auth.Role(role)
	next := r.after.Auth.Role(role)
	if old == next {
		return
	}

	grants := PermissionGrants(role, next.Permissions())
	added := grants
	if old != nil {
		added = except(grants, PermissionGrants(role, old.Permissions()))
	}

	for _, inner := range grants {
		if !slices.ContainsFunc(added, func(g Grant) bool { return g.Keys.includes(inner.Keys) }) {
			continue
		}
		if i := inner.OverriddenBy(grants); i >= 0 {
			const text = "role %s: %s cannot restrict %s, because permissions only add access"
			r.add(KindRemains, text, term.ShowSpaces(role), inner.Allows(Span.String), grants[i].Allows(Span.String)).Surprise = true
		}
	}
}

func (r *report) issuers() {
	for _, c := range r.Issuers {
		if len(c.Gained) > 0 {
			r.addForUser(c.Name, KindGain, "can now issue certificates for").Details = userLines(c.Gained)
		}
		if len(c.Lost) > 0 {
			f := r.addForUser(c.Name, KindLoss, "can no longer issue certificates for")
			f.Details = userLines(c.Lost)
			f.Surprise = !slices.ContainsFunc(r.Users, func(u UserChange) bool { return u.Name == c.Name && len(u.Lost.Rights) > 0 })
		}
	}
}

func (r *report) rule(c RuleChange) {
	name := c.After.GetName()
	switch {
	case c.After == nil:
		r.add(KindRule, "login rule %q is removed", c.Before.GetName()).Surprise = r.after.invalidated.users[c.Before.GetUser()]
	case !proto.Equal(c.Before, c.After):
		f := r.add(KindRule, "login rule %q %s", name, ruleText(c.After))
		if c.Before != nil && ruleText(c.Before) != ruleText(c.After) {
			f.Details = []string{term.Escape("previously: " + ruleText(c.Before))}
		}
	case c.Works && !hasOwner(c.After):
		r.add(KindRule, "login rule %q %s, but its certificates work again", name, ruleText(c.After)).Surprise = true
	case c.Works:
		r.add(KindRule, "login rule %q starts working: it %s", name, ruleText(c.After)).Surprise = !r.enablesAuth()
	case r.disablesAuth():
		r.add(KindRule, "login rule %q and its certificates stop working while authentication is disabled", name).Surprise = true
	default:
		const text = "login rule %q and its certificates stop working while user %s has the role root"
		r.add(KindRule, text, name, term.ShowSpaces(c.After.GetUser())).Surprise = true
	}

	for _, other := range c.StillAcceptedBy {
		const text = "login rule %q still accepts the same tokens, as user %s"
		r.add(KindRemains, text, other, term.ShowSpaces(r.after.rule(other).GetUser())).Surprise = true
	}
}

func ruleText(r *pb.LoginRule) string {
	if !hasOwner(r) {
		return "refuses new logins because no claim names an owner"
	}
	return fmt.Sprintf("admits %s from %s as user %s", strings.Join(r.ClaimList(), " and "), r.GetIssuer(), term.ShowSpaces(r.GetUser()))
}

func (r *report) lockout() {
	user := r.caller.User
	grantRoot := command("user", "grant-role", user, "root")

	var reason string
	var commands []string
	switch r.Lockout {
	case NoLockout:
		return
	case CallerUnknown:
		if r.enablesAuth() || slices.ContainsFunc(r.Users, func(u UserChange) bool { return u.Lost.Administer }) {
			r.add(KindNote, "your own access was not checked: this server cannot identify the caller")
		}
		return
	case CallerAnonymous:
		reason = "the command ran without a user. Afterwards, log in with --user root, or with a certificate for root"
	case CallerNotAUser:
		reason = fmt.Sprintf("you are %q, and there is no such user afterwards", user)
		commands = []string{command("user", "add", user), grantRoot}
		if !r.caller.Password {
			commands[0] += " --no-password"
		}
	case CallerNotRoot:
		reason = fmt.Sprintf("you are %q, and can no longer manage users or disable authentication", user)
		commands = []string{grantRoot}
	case CertificateInvalid:
		reason = "your certificate stops working"
	case PasswordInvalid:
		reason = fmt.Sprintf("user %q cannot log in with a password", user)
	case LoginRequired:
		reason = "while authentication is disabled, you need a client certificate, and the client port"
	}

	f := r.add(KindLockout, "this change locks you out: %s", reason)
	f.Surprise = true
	f.Irreversible = true
	if r.enablesAuth() && len(commands) > 0 {
		f.Advice = "To remain an administrator, first run:"
		f.Commands = commands
	}
}

// notes adds what the other findings do not cover.
func (r *report) notes() {
	if len(r.findings) == 0 {
		r.add(KindNote, "no user's access changes")
	} else if !r.before.Auth.Enabled() && !r.enablesAuth() && len(r.Users)+len(r.Rules) > 0 {
		f := r.add(KindNote, "authentication is disabled: every client has full access until it is enabled")
		f.Surprise = slices.ContainsFunc(r.Users, func(u UserChange) bool { return u.Deleted || !u.Lost.empty() })
	}
	if !r.issuersComplete {
		r.add(KindNote, "too many users have the right to issue certificates to check for whom each can use it")
	}
	if err := r.before.NoInventory; err != nil && !errors.Is(err, ErrNoCA) {
		r.add(KindNote, "certificates and login rules were not checked: %v", err).Surprise = len(r.after.invalidated.users) > 0
	}
}

func command(words ...string) string { return term.Escape("conclave " + term.ShellJoin(words)) }

func grantLines(grants []Grant) (lines []string) {
	for _, g := range grants {
		lines = append(lines, term.Escape(g.String()))
	}
	return lines
}

func userLines(names []string) (lines []string) {
	for _, name := range names {
		lines = append(lines, "user "+term.Escape(term.ShowSpaces(name)))
	}
	return lines
}
