package auth

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A review has the findings that apply reports besides its steps.
type review struct {
	effect []*conclavepb.AccessFinding
	// undeclared lists the access that the cluster grants after the steps, and the file does not.
	undeclared []*conclavepb.AccessFinding
	// err is the reason why either is incomplete.
	err error
}

// reviewFile repeats the member's plan, of which a response has only the texts, to compute its effect.
func reviewFile(s *session.Session, cl *clientv3.Client, current *effect.State, want *wanted.State, planned []string, own ownSteps) (r review) {
	steps, err := plan(current, want, s.CLI.Bool("prune"), planned)
	if err != nil {
		return review{err: err}
	}
	steps = slices.Concat(own.before, steps, own.remaining(changeOf(steps).Steps))

	change := changeOf(steps)
	after, err := current.After(effect.Changes(change.Requests...))
	if err != nil {
		return review{err: err}
	}

	r.undeclared, r.err = undeclaredAccess(s, cl, after, want)
	if len(steps) > 0 {
		r.effect, err = change.Findings(s, cl)
		r.err = errors.Join(r.err, err)
	}
	if r.err == nil && current.NoInventory != nil && !errors.Is(current.NoInventory, effect.ErrNoCA) {
		r.err = fmt.Errorf("cannot list certificates and login rules: %w", current.NoInventory)
	}
	return r
}

// plan returns the steps that concern access. Only the member can compare passwords, so a change of one is
// included if its text is among planned.
func plan(current *effect.State, want *wanted.State, prune bool, planned []string) ([]wanted.Step, error) {
	masked := *want
	masked.Users = slices.Clone(want.Users)
	masked.Limits = nil
	masked.RootCanBeSetUp = current.RootCanBeSetUp
	for i, u := range masked.Users {
		if u.Hash != "" || u.PasswordFile != "" {
			masked.Users[i].Hash = "masked"
		}
	}

	steps, err := wanted.Plan(current.Auth, &masked, prune)
	steps = slices.DeleteFunc(steps, func(step wanted.Step) bool {
		_, isPasswordChange := step.Request.(*pb.AuthUserChangePasswordRequest)
		return isPasswordChange && !slices.Contains(planned, step.Text)
	})
	return wanted.WithLoginRules(steps, current.Rules, want, prune, current.Now), err
}

// undeclaredAccess describes what a state has beyond a file that has been applied to it, and how to remove that.
func undeclaredAccess(s *session.Session, cl *clientv3.Client, after *effect.State, want *wanted.State) ([]*conclavepb.AccessFinding, error) {
	complete := withUsedRoles(want, after.Auth)
	steps, err := plan(after, complete, true, nil)
	if err != nil {
		return nil, err
	}

	prunable := &conclavepb.AccessFinding{
		Text: "the cluster has more than the file declares; --prune would also", Surprise: true,
		Advice:   "To remove all of that, run:",
		Commands: []string{"conclave apply --prune -f " + term.ShellQuote(s.CLI.String("file"))},
	}
	if len(complete.Roles) > len(want.Roles) { // --prune would refuse the file
		prunable.Advice = "To remove all of that, declare each role that the file uses, and then run:"
	}
	if s.CLI.String("prune-tracked") == "chart:" { // the reader has only the log of the chart's Job
		prunable.Advice = "To remove all of that, set the Helm chart's value auth.prune=true."
		prunable.Commands = nil
	}

	pruned := map[string]bool{}
	for _, step := range steps {
		prunable.Details = append(prunable.Details, step.Text)
		if c, ok := step.Request.(*conclavepb.LoginRuleChange); ok {
			pruned[c.GetRemove()] = true
		}
	}

	rules := &conclavepb.AccessFinding{
		Text: "the cluster has login rules, which --prune keeps because the file has no section login-rules", Surprise: true,
		Advice: "Add them to the file, or run:",
	}
	for _, rule := range after.Rules {
		if !want.HasLoginRules && !pruned[rule.GetName()] {
			rules.Details = append(rules.Details, fmt.Sprintf("login rule %q, for user %q", rule.GetName(), rule.GetUser()))
			rules.Commands = append(rules.Commands, "conclave login-rule remove "+term.ShellQuote(rule.GetName()))
		}
	}

	limits, err := undeclaredLimits(s, cl, want)
	prunable.Details = append(prunable.Details, limits...)
	empty := func(f *conclavepb.AccessFinding) bool { return len(f.GetDetails()) == 0 }
	return slices.DeleteFunc([]*conclavepb.AccessFinding{prunable, rules}, empty), err
}

// withUsedRoles returns a file that also declares, as they are, the existing roles that it uses.
func withUsedRoles(want *wanted.State, current *auth.View) *wanted.State {
	var used []string
	for _, u := range want.Users {
		used = append(used, u.Roles...)
	}
	for _, limit := range want.Limits {
		used = append(used, limit.GetSubject().GetRole())
	}

	complete := &wanted.State{
		Authentication: want.Authentication, Users: want.Users, Roles: slices.Clone(want.Roles),
		LoginRules: want.LoginRules, HasLoginRules: want.HasLoginRules,
	}
	for _, name := range current.Roles() {
		declared := slices.ContainsFunc(want.Roles, func(r wanted.Role) bool { return r.Name == name })
		if !declared && slices.Contains(used, name) {
			role := current.Role(name)
			complete.Roles = append(complete.Roles, wanted.Role{Name: name, Permissions: role.Permissions(), Rights: role.Rights()})
		}
	}
	return complete
}

// undeclaredLimits returns the steps by which --prune would remove rate limits, unless it is set already.
func undeclaredLimits(s *session.Session, cl *clientv3.Client, want *wanted.State) (steps []string, err error) {
	if !want.HasLimits || s.CLI.Bool("prune") {
		return nil, nil
	}
	limits, err := listLimits(s, cl)
	for _, limit := range limits {
		subject := limit.GetSubject()
		if !slices.ContainsFunc(want.Limits, func(l *conclavepb.Limit) bool { return proto.Equal(l.GetSubject(), subject) }) {
			steps = append(steps, "remove the limit of "+subject.Text())
		}
	}
	return steps, err
}
