package auth

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// ownSteps are the steps that apply sends as ordinary requests, besides the file.
type ownSteps struct {
	// before revokes the credentials of the users that --prune deletes. Afterwards, the caller may have lost its
	// access, and a repetition would not find those users.
	before []wanted.Step
	// after revokes what the file omits, unless the member has done that.
	after []wanted.Step
}

func planOwnSteps(s *session.Session, cl *clientv3.Client, current *effect.State, want *wanted.State) (own ownSteps, err error) {
	switch c := s.CLI; {
	case c.Bool("prune"):
		own.before = planPrunedCredentials(current, want, sparedSubjects(s, cl))
		err = checkInventory(current)
	case c.IsSet("prune-tracked"):
		own.after = planTracked(current.Auth, want, c.String("prune-tracked"))
	case want.Exact:
		own.after, err = planExact(current.Auth, want)
	}
	return own, err
}

// remaining returns the steps that follow those of the member.
func (own ownSteps) remaining(ofMember []string) []wanted.Step {
	return slices.DeleteFunc(slices.Clone(own.after), func(step wanted.Step) bool { return slices.Contains(ofMember, step.Text) })
}

// around returns the texts of all steps, in order.
func (own ownSteps) around(ofMember []string) []string {
	return slices.Concat(changeOf(own.before).Steps, ofMember, changeOf(own.remaining(ofMember)).Steps)
}

// planPrunedCredentials returns the revocations for the users that the file does not declare.
func planPrunedCredentials(current *effect.State, want *wanted.State, spared []string) (steps []wanted.Step) {
	for _, u := range want.Users {
		spared = append(spared, effect.SubjectOf(u.Name))
	}

	for _, user := range current.Auth.Users() {
		if !slices.Contains(spared, effect.SubjectOf(user)) {
			steps = append(steps, planRevocations(current, user)...)
		}
	}
	return steps
}

// planExact returns the revocations that members up to 0.8.0 omit, because they ignore the request's field exact.
func planExact(current *auth.View, want *wanted.State) ([]wanted.Step, error) {
	// Logins are left as they are, because only the member can plan their changes.
	access := *want
	access.Users = nil
	for _, u := range want.Users {
		if existing := current.User(u.Name); existing != nil {
			access.Users = append(access.Users, wanted.User{Name: u.Name, Roles: u.Roles, KeepPassword: existing.HasPassword()})
		}
	}

	steps, err := wanted.Plan(current, &access, false)
	if err != nil {
		return nil, exit.With(exit.InvalidInput, err)
	}
	return slices.DeleteFunc(steps, func(step wanted.Step) bool { return !revokesAccess(step) }), nil
}

func revokesAccess(step wanted.Step) bool {
	switch step.Request.(type) {
	case *pb.AuthUserRevokeRoleRequest, *pb.AuthRoleRevokePermissionRequest, *conclavepb.RevokeRightRequest:
		return true
	}
	return false
}
