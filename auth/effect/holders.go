package effect

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// CredentialsOf describes the valid certificates, unused join tokens and login rules that bear a user's name, in one
// line each. The user need not exist.
func (s *State) CredentialsOf(user string) []string {
	subject := SubjectOf(user)
	r := &report{Effect: &Effect{before: s, after: s}}
	lines := r.certificateLines(s.validWhere(func(c *pb.CertificateRecord) bool { return holderOf(c) == subject }))

	for _, t := range s.JoinTokens {
		if s.usable(t) && SubjectOf(t.GetUser()) == subject {
			lines = append(lines, tokenLine(t))
		}
	}

	for _, rule := range s.Rules {
		if rule.GetUser() == user {
			lines = append(lines, fmt.Sprintf("login rule %q", rule.GetName()))
		}
	}
	return lines
}

// ListsCredentialOf reports whether a certificate or join token bears a user's name, even if it is no longer valid.
func (s *State) ListsCredentialOf(user string) bool {
	subject := SubjectOf(user)
	inCertificate := func(c *pb.CertificateRecord) bool { return holderOf(c) == subject }
	inToken := func(t *pb.JoinToken) bool { return SubjectOf(t.GetUser()) == subject }
	return slices.ContainsFunc(s.Certificates, inCertificate) || slices.ContainsFunc(s.JoinTokens, inToken)
}

// LogsInAs reports whether the inventory has a valid certificate of a user with this serial number.
func (s *State) LogsInAs(serial, user string) bool {
	c := s.certificate(serial)
	return c != nil && s.valid(c) && holderOf(c) == SubjectOf(user)
}

// AccessOf returns what a user's roles allow while authentication is enabled.
func (s *State) AccessOf(user string) Access {
	return accessBy(grantsOf(s.Auth, s.Auth.User(user)))
}

// MayRenew reports whether a user may renew its certificate while authentication is enabled.
func (s *State) MayRenew(user string) bool { return mayIssue(s.Auth.Enforced(), user, SubjectOf(user)) }

// UsersOf returns the users who have a role.
func (s *State) UsersOf(role string) []string {
	return slices.DeleteFunc(s.Auth.Users(), func(name string) bool { return !slices.Contains(s.Auth.User(name).Roles(), role) })
}

// TokensCreatedBy returns the join tokens that a user created for others, and that can still be used.
func (s *State) TokensCreatedBy(user string) (tokens []*pb.JoinToken) {
	for _, t := range s.JoinTokens {
		if s.usable(t) && t.GetBy() == user && SubjectOf(t.GetUser()) != SubjectOf(user) {
			tokens = append(tokens, t)
		}
	}
	return tokens
}

func (s *State) usable(t *pb.JoinToken) bool {
	revoked := t.GetRevoked() != 0 || s.invalidated.tokens[string(t.GetId())]
	return t.GetUsed() == 0 && !revoked && t.GetNotAfter() > s.Now
}

// works reports whether a token can be used at present. One that is merely usable works again if its creator regains
// the role root, so it is still worth revoking.
func (s *State) works(t *pb.JoinToken) bool { return s.usable(t) && s.Auth.CheckJoinToken(t) == nil }

func tokenLine(t *pb.JoinToken) string {
	expiry := time.Unix(t.GetNotAfter(), 0).UTC().Format(time.RFC3339)
	return fmt.Sprintf("join token %x, expires %s", t.GetId(), expiry)
}
