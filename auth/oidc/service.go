package oidc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Cluster is the running member.
type Cluster interface {
	Ledger() *ledger.View
	// CheckLoginRule is CheckUser for the current users.
	CheckLoginRule(*pb.LoginRule) error
	// ChangeLoginRule replicates a change for the caller in ctx, and waits until this member has applied it.
	ChangeLoginRule(context.Context, *pb.LoginRuleChange) error
}

// Options connect a Service with its member.
type Options struct {
	Cluster Cluster
	// Issue signs a certificate and records it, as pki.Issuer.Issue does.
	Issue       func(context.Context, ledger.Caller, *pb.IssueRequest) (*pb.IssueResponse, error)
	Credentials Credentials
	Now         func() time.Time // time.Now if nil
}

// Service answers logins, and the requests about login rules. It does not authorize the latter: package api does.
type Service struct {
	o Options

	mu   sync.Mutex
	sets map[string]*keySet // by the name of the rule
}

// New returns a Service that has no keys yet.
func New(o Options) *Service {
	if o.Now == nil {
		o.Now = time.Now
	}
	return &Service{o: o, sets: map[string]*keySet{}}
}

// CheckUser returns an error unless a rule applies with these users. It decides about each login, and about
// each use of a certificate from one.
func CheckUser(users *auth.View, rule *pb.LoginRule) error {
	if !users.Enabled() {
		return errors.New("authentication is disabled, so the certificate would have full access")
	}
	return users.CheckLoginRule(rule)
}

// decision is the result of decide.
type decision struct {
	result *pb.LoginResult
	caller ledger.Caller // without a Rule if the token is refused
	// noKeys means that this member could not fetch the keys of a matching rule. Another member may be able to.
	noKeys bool
}

// maxReasons bounds the rules that a refusal explains.
const maxReasons = 20

func (d *decision) refuse(rule *pb.LoginRule, err error) {
	d.noKeys = d.noKeys || errors.Is(err, errFetchKeys)
	if rule != nil {
		err = fmt.Errorf("rule %s: %w", rule.GetName(), err)
	}
	if len(d.result.Reasons) < maxReasons {
		d.result.Reasons = append(d.result.Reasons, strings.ToValidUTF8(err.Error(), "?"))
	}
}

// decide finds the rule that accepts a token. If several match, the one with the most claims comes first, and
// then the first by name.
func (s *Service) decide(ctx context.Context, text string) decision {
	d := decision{result: new(pb.LoginResult)}
	t, err := Parse(text)
	if err == nil {
		d.result.Claims = t.Claims()
		err = t.CheckTimes(s.o.Now())
	}
	if err != nil {
		d.refuse(nil, err)
		return d
	}

	var matching, mismatched []*pb.LoginRule
	for _, rule := range s.o.Cluster.Ledger().LoginRules() {
		switch {
		case t.claims["iss"] != rule.GetIssuer():
		case t.match(rule) == nil:
			matching = append(matching, rule)
		default:
			mismatched = append(mismatched, rule)
		}
	}
	slices.SortStableFunc(matching, func(a, b *pb.LoginRule) int { return cmp.Compare(len(b.GetClaims()), len(a.GetClaims())) })

	// An unknown key may be new. But first try the other rules, since the token may be from another cluster with the same issuer name.
	for _, refresh := range []bool{false, true} {
		var retry []*pb.LoginRule
		for i, rule := range matching {
			if slices.ContainsFunc(matching[:i], rule.SameKeys) {
				continue // during a rotation or an outage, the age of the caches would select the user
			}
			switch err := s.tryRule(ctx, &d, t, rule, refresh); {
			case err == nil:
				return d
			case d.result.GetVerified(): // the caller must not silently become another user
				d.result.Reasons = nil
				d.noKeys = false
				d.refuse(rule, err)
				return d
			case errors.Is(err, errSignature) && !refresh:
				retry = append(retry, rule)
			default:
				d.refuse(rule, err)
			}
		}
		matching = retry
	}

	for _, rule := range mismatched[:min(len(mismatched), maxReasons)] {
		d.refuse(rule, t.match(rule))
	}
	if len(d.result.Reasons) == 0 {
		d.refuse(nil, fmt.Errorf("iss is %s, and no rule has this issuer", t.formatClaim("iss")))
	}
	return d
}

// tryRule verifies a token whose claims match a rule. If the rule accepts it, try completes the decision.
func (s *Service) tryRule(ctx context.Context, d *decision, t *Token, rule *pb.LoginRule, refresh bool) error {
	keys, err := s.keys(ctx, s.keySet(rule), refresh)
	if err == nil {
		err = t.signedBy(keys)
	}
	if err != nil {
		return err
	}

	d.result.Verified = true
	d.result.Claims = t.Claims(slices.Sorted(maps.Keys(rule.GetClaims()))...)
	if err := rule.CheckOwner(); err != nil { // stored by version 0.4.0, or restored from its backup
		return err
	}
	login := &pb.Login{Rule: rule.GetName(), Caller: t.caller(rule.GetName())}
	if err := cmp.Or(s.o.Cluster.CheckLoginRule(rule), s.o.Cluster.Ledger().CheckLoginLimits(login, s.o.Now().Unix())); err != nil {
		return err
	}

	d.result.Rule = rule.GetName()
	d.result.User = rule.GetUser()
	d.result.Reasons = nil
	d.caller = ledger.Caller{Name: strings.TrimSuffix("login rule "+rule.GetName()+" for "+t.holder(), " for "), Rule: rule, Login: login}
	return nil
}

// keySet returns the cache of a rule. A changed rule gets an empty one.
func (s *Service) keySet(rule *pb.LoginRule) *keySet {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.sets[rule.GetName()]; k == nil || !proto.Equal(k.rule, rule) {
		view := s.o.Cluster.Ledger()
		maps.DeleteFunc(s.sets, func(name string, _ *keySet) bool { return view.LoginRule(name) == nil })
		s.sets[rule.GetName()] = &keySet{rule: rule}
	}
	return s.sets[rule.GetName()]
}

// Login answers a request with an OIDC token. The response explains a refusal, so pki.Joins replaces it
// before it reaches the caller.
func (s *Service) Login(ctx context.Context, req *pb.JoinRequest) *pb.JoinResponse {
	d := s.decide(ctx, req.GetIdToken())
	if rule := d.caller.Rule; rule != nil {
		issued, err := s.o.Issue(ctx, d.caller, &pb.IssueRequest{
			Profile: string(certificate.ProfileClient), Cn: rule.GetUser(), Csr: req.GetCsr(), LifetimeSeconds: rule.GetLifetimeSeconds(),
		})
		switch {
		case err == nil:
			return &pb.JoinResponse{Issued: issued, Login: d.result}
		case !errors.Is(err, certificate.ErrRequest) && !errors.Is(err, ledger.ErrRejected):
			return &pb.JoinResponse{Refusal: err.Error(), Elsewhere: true, Login: d.result}
		}
		d.refuse(rule, err)
	}
	return &pb.JoinResponse{Refusal: strings.Join(d.result.Reasons, "; "), Elsewhere: d.noKeys, Login: d.result}
}

// ExplainLogin returns this member's decision about a token.
func (s *Service) ExplainLogin(ctx context.Context, req *pb.ExplainLoginRequest) (*pb.LoginResult, error) {
	return s.decide(ctx, req.GetIdToken()).result, nil
}

// ListLoginRules returns the rules.
func (s *Service) ListLoginRules(context.Context, *pb.ListLoginRulesRequest) (*pb.ListLoginRulesResponse, error) {
	return &pb.ListLoginRulesResponse{LoginRules: s.o.Cluster.Ledger().LoginRuleStatus(s.o.Now().Unix())}, nil
}

// SetLoginRule creates or replaces a rule.
func (s *Service) SetLoginRule(ctx context.Context, req *pb.SetLoginRuleRequest) (*pb.LoginRuleResponse, error) {
	if err := req.GetRule().Complete(); err != nil {
		return nil, fmt.Errorf("%w: %w", ledger.ErrRejected, err)
	}
	if len(req.GetRule().ProtoReflect().GetUnknown()) > 0 { // it may be a restriction
		return nil, fmt.Errorf("%w: the rule has a setting that this version does not support", ledger.ErrRejected)
	}
	return s.change(ctx, req.GetRule().GetName(), &pb.LoginRuleChange{Set: req.GetRule()})
}

// RemoveLoginRule removes a rule.
func (s *Service) RemoveLoginRule(ctx context.Context, req *pb.RemoveLoginRuleRequest) (*pb.LoginRuleResponse, error) {
	return s.change(ctx, req.GetName(), &pb.LoginRuleChange{Remove: req.GetName()})
}

func (s *Service) change(ctx context.Context, name string, c *pb.LoginRuleChange) (*pb.LoginRuleResponse, error) {
	c.Now = s.o.Now().Unix()
	resp := new(pb.LoginRuleResponse)
	view := s.o.Cluster.Ledger()

	// If the rule is removed or narrowed, report how many certificates that revokes, and which rules still accept its tokens.
	if old := view.LoginRule(name); old != nil && (c.GetSet() == nil || !c.GetSet().Includes(old)) {
		for _, status := range view.LoginRuleStatus(c.GetNow()) {
			if r := status.GetRule(); r == old {
				resp.RevokedCertificates = status.GetCertificates()
			} else if r.AcceptsTokensOf(old) {
				resp.StillAcceptedBy = append(resp.StillAcceptedBy, r.GetName())
			}
		}
	}
	return resp, s.o.Cluster.ChangeLoginRule(ctx, c)
}
