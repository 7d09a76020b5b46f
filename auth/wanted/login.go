package wanted

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/duration"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func (p *parser) loginRule(n *yaml.Node) error {
	r := &conclavepb.LoginRule{Claims: map[string]string{}}
	err := mapping(n, "a login rule",
		field{"name", p.name(&r.Name, "login rule")},
		field{"user", text(&r.User, "user")},
		field{"issuer", text(&r.Issuer, "issuer")},
		field{"audience", text(&r.Audience, "audience")},
		field{"claims", func(n *yaml.Node) error { return claims(n, r.Claims) }},
		field{"lifetime", func(n *yaml.Node) error {
			var ok bool
			if r.LifetimeSeconds, ok = duration.Seconds(n.Value); !ok {
				return errorAt(n, "lifetime must be a positive duration, such as 24h")
			}
			return nil
		}},
		field{"max-certificates", func(n *yaml.Node) error {
			limit, err := strconv.ParseUint(n.Value, 10, 32)
			r.MaxCertificates = uint32(limit)
			if err != nil || limit == 0 {
				return errorAt(n, "max-certificates must be a positive number")
			}
			return nil
		}},
		field{"allow-root", choice(&r.AllowRoot, "allow-root", []string{"true", "false"}, boolValues)},
		field{"key-url", text(&r.KeyUrl, "key-url")},
		field{"ca", text(&r.Ca, "ca")},
	)
	if err != nil {
		return err
	}

	if err := r.Complete(); err != nil {
		return errorAt(n, "login rule: %v", err)
	}
	p.state.LoginRules = append(p.state.LoginRules, r)
	return nil
}

func claims(n *yaml.Node, into map[string]string) error {
	if n.Kind != yaml.MappingNode {
		return errorAt(n, "claims must be a mapping from names to values")
	}
	for pair := range slices.Chunk(n.Content, 2) {
		name := pair[0].Value
		value := ""
		if _, duplicate := into[name]; duplicate {
			return errorAt(pair[0], "duplicate claim %q", name)
		}
		if err := text(&value, "the value of a claim")(pair[1]); err != nil {
			return err
		}
		into[name] = value
	}
	return nil
}

// checkLoginUsers checks the login rules against the users of the file.
func (p *parser) checkLoginUsers() error {
	for _, r := range p.state.LoginRules {
		position := &yaml.Node{Line: p.names["login rule "+r.GetName()]}
		switch i := slices.IndexFunc(p.state.Users, func(u User) bool { return u.Name == r.GetUser() }); {
		case i < 0:
			return errorAt(position, "user %q is not defined under users", r.GetUser())
		case slices.Contains(p.state.Users[i].Roles, root) && !r.GetAllowRoot():
			return errorAt(position, "user %q has the role root, so a caller could create lasting access; use another user, or set allow-root: true", r.GetUser())
		}
	}
	return nil
}

// WithLoginRules adds the changes of login rules to the steps from Plan: removals before them, and the others
// after them. rules are the present ones, and now is the time in seconds since 1970.
func WithLoginRules(steps []Step, rules []*conclavepb.LoginRule, want *State, prune bool, now int64) []Step {
	deleted := map[string]bool{}
	for _, s := range steps {
		if r, ok := s.Request.(*pb.AuthUserDeleteRequest); ok {
			deleted[r.GetName()] = true
		}
	}

	p := &planner{}
	kept := map[string]*conclavepb.LoginRule{}
	for _, old := range rules {
		named := slices.ContainsFunc(want.LoginRules, func(r *conclavepb.LoginRule) bool { return r.GetName() == old.GetName() })
		pruned := prune && want.HasLoginRules && !named
		if deleted[old.GetUser()] || pruned {
			p.addStep(&conclavepb.LoginRuleChange{Remove: old.GetName(), Now: now}, "remove login rule %q, and revoke its certificates", old.GetName())
		} else {
			kept[old.GetName()] = old
		}
	}

	p.steps = append(p.steps, steps...)
	for _, r := range want.LoginRules {
		old := kept[r.GetName()]
		text := fmt.Sprintf("set login rule %q: user %q for %s from %s", r.GetName(), r.GetUser(), strings.Join(r.ClaimList(), " and "), r.GetIssuer())
		if old != nil && !r.Includes(old) {
			text += ", and revoke its certificates"
		}
		if !proto.Equal(old, r) {
			p.addStep(&conclavepb.LoginRuleChange{Set: r, Now: now}, "%s", text)
		}
	}
	return p.steps
}
