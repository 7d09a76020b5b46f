package effect

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ErrNoCA is State.NoInventory of a server that has neither certificates nor login rules.
var ErrNoCA = errors.New("this member does not use the built-in CA (--cluster-secret-file); " +
	`to enable it with --adopt-ca and conclave cert ca adopt, see "Secure a running cluster"`)

// State is everything that decides who has access. It is immutable once it is filled in.
type State struct {
	Auth         *auth.View
	Rules        []*pb.LoginRule
	Certificates []*pb.CertificateRecord // including invalid ones, from which valid ones may descend
	JoinTokens   []*pb.JoinToken
	// NoInventory is the reason why the three lists above are missing, nil if they are complete.
	NoInventory error
	// PasswordsUnknown says that Auth assumes a password for every user, because etcd does not tell.
	PasswordsUnknown bool
	// RootCanBeSetUp says that the user root has no password, and may be added again or get one.
	RootCanBeSetUp bool
	// OldAccess describes how members still serve the clients from before an adoption of the built-in CA.
	OldAccess []string
	// Now is in seconds since 1970.
	Now int64

	invalidated invalidations
}

// invalidations has the credentials that State.After has invalidated. They stay invalid even if a later change adds the
// user or the rule again.
type invalidations struct {
	users   map[string]bool // deleted, by name
	holders map[string]bool // deleted or revoked, by the subject of their certificates
	revoked map[string]bool // users whose certificates were all revoked, by name
	rules   map[string]bool
	serials map[string]bool
	members map[uint64]bool
	tokens  map[string]bool // join tokens, by ID
}

// Caller is the client that makes a change.
type Caller struct {
	// User is empty for an anonymous client.
	User string
	// Password says that a password or token identifies the user, and not the certificate.
	Password bool
	// Serial is that of its certificate, in lower-case hex; empty without one.
	Serial string
	// NeedsLogin says that the members admit the client only while authentication is enabled.
	NeedsLogin bool
	// Unknown says that the server cannot identify the client.
	Unknown bool
}

// SetInventory fills in the rules, certificates and join tokens from a member's responses.
func (s *State) SetInventory(list *pb.ListResponse, tokens *pb.ListJoinTokensResponse) {
	s.Certificates = list.GetCertificates()
	s.JoinTokens = tokens.GetTokens()
	for _, status := range list.GetLoginRules() {
		s.Rules = append(s.Rules, status.GetRule())
	}
}

func (s *State) rule(name string) *pb.LoginRule {
	if i := slices.IndexFunc(s.Rules, func(r *pb.LoginRule) bool { return r.GetName() == name }); i >= 0 {
		return s.Rules[i]
	}
	return nil
}

// ruleActive reports whether members accept the logins of a rule, and its certificates. r may be nil.
func (s *State) ruleActive(r *pb.LoginRule) bool {
	return r != nil && s.Auth.Enabled() && s.Auth.CheckLoginRule(r) == nil
}

func (s *State) certificate(serial string) *pb.CertificateRecord {
	if i := slices.IndexFunc(s.Certificates, func(c *pb.CertificateRecord) bool { return c.GetSerial() == serial }); i >= 0 {
		return s.Certificates[i]
	}
	return nil
}

// valid reports whether a certificate has not been invalidated permanently.
func (s *State) valid(c *pb.CertificateRecord) bool {
	refused := c.GetRevoked() != 0 || c.GetNameless() || c.GetRejected() != ""
	invalidated := s.revokes(c) || s.invalidated.holders[holderOf(c)]
	return c.GetNotAfter() > s.Now && !refused && !invalidated
}

// acceptedWithoutAuth reports whether members accept a certificate while authentication is disabled. Unlike a revocation, the
// deletion of its user does not prevent that.
func (s *State) acceptedWithoutAuth(c *pb.CertificateRecord) bool {
	revokedEarlier := c.GetRevoked() != 0 && !c.GetNameless()
	revoked := revokedEarlier || s.revokes(c) || s.revokesHolder(c)
	refused := c.GetRejected() != "" || c.GetLoginRule() != ""
	return c.GetNotAfter() > s.Now && !revoked && !refused
}

func (s *State) revokesHolder(c *pb.CertificateRecord) bool {
	for user := range s.invalidated.revoked {
		if SubjectOf(user) == holderOf(c) {
			return true
		}
	}
	return false
}

// revokes reports whether the changes have revoked a certificate by its serial number, member or login rule.
func (s *State) revokes(c *pb.CertificateRecord) bool {
	return s.invalidated.serials[c.GetSerial()] || s.invalidated.members[c.GetMember()] || s.invalidated.rules[c.GetLoginRule()]
}

// validWhere returns the valid certificates that match.
func (s *State) validWhere(match func(*pb.CertificateRecord) bool) (list []*pb.CertificateRecord) {
	for _, c := range s.Certificates {
		if match(c) && s.valid(c) {
			list = append(list, c)
		}
	}
	return list
}

// holderOf returns the subject of a client certificate, "" for any other.
func holderOf(c *pb.CertificateRecord) string {
	if c.GetProfile() != "client" {
		return ""
	}
	return SubjectOf(c.GetSubject())
}

// requesterOf returns who requested a certificate, or created the join token for it.
func requesterOf(c *pb.CertificateRecord) string {
	by, _, _ := strings.Cut(c.GetBy(), ", join token ")
	return by
}

// SubjectOf returns the subject of a user's certificates. With --client-cert-user uri, those of alice log in as
// conclave://DOMAIN/user/alice.
func SubjectOf(user string) string {
	if !strings.HasPrefix(user, "conclave://") {
		return user
	}
	if u, err := url.Parse(user); err == nil {
		if subject, ok := strings.CutPrefix(u.Path, "/user/"); ok && subject != "" {
			return subject
		}
	}
	return user
}
