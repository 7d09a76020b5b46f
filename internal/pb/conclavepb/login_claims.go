package conclavepb

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A sharedIssuer signs tokens for anybody who has an account, with the audience that the account asks for.
type sharedIssuer struct {
	// owners are the claims whose values a stranger cannot obtain. Errors recommend the first.
	owners []string
	// actors are the claims that name who started a job, in whichever project.
	actors []string
	// customSubject means that each project chooses the claims that make up sub. Otherwise, sub names an owner.
	customSubject bool
}

// sharedIssuers has exact URLs: a longer one, such as that of a GitHub enterprise, belongs to one customer.
var sharedIssuers = map[string]sharedIssuer{
	// https://docs.github.com/en/actions/reference/security/oidc. job_workflow_ref names a reusable workflow, which
	// other repositories can call.
	"https://token.actions.githubusercontent.com": {
		owners: []string{
			"repository_id", "repository", "repository_owner_id", "repository_owner", "enterprise_id", "enterprise",
			"workflow_ref",
		},
		actors:        []string{"actor_id", "actor"},
		customSubject: true,
	},
	// https://docs.gitlab.com/ci/secrets/id_token_authentication/. It also signs people in, hence the last three.
	"https://gitlab.com": {
		owners: []string{
			"project_id", "project_path", "namespace_id", "namespace_path",
			"job_project_id", "job_project_path", "job_namespace_id", "job_namespace_path",
			"email", "preferred_username", "nickname",
		},
		actors: []string{"user_id", "user_login", "user_email"},
	},
	// https://buildkite.com/docs/agent/cli/reference/oidc
	"https://agent.buildkite.com": {
		owners: []string{"organization_id", "organization_slug", "pipeline_id", "cluster_id", "queue_id"},
	},
	"https://app.terraform.io":    hcpTerraform,
	"https://app.eu.terraform.io": hcpTerraform,
	// Any service account can request any audience, with generateIdToken.
	"https://accounts.google.com": {owners: []string{"email", "hd"}},
}

var hcpTerraform = sharedIssuer{owners: []string{
	"terraform_organization_id", "terraform_organization_name", "terraform_project_id",
	"terraform_workspace_id", "terraform_full_workspace",
}}

// pins reports whether a rule requires one of these claims, directly or as a part of sub.
func (s sharedIssuer) pins(r *LoginRule, claims []string) bool {
	names := slices.Collect(maps.Keys(r.GetClaims()))
	if s.customSubject {
		names = append(names, subjectClaims(r.GetClaims()["sub"])...)
	}
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(claims, name) })
}

func (s sharedIssuer) pinsOwner(r *LoginRule) bool {
	return s.pins(r, s.owners) || (!s.customSubject && r.GetClaims()["sub"] != "")
}

// subjectClaims returns the names in GitHub's sub, which has the form name:value:name:value. Colons in the
// values are escaped.
func subjectClaims(subject string) (names []string) {
	for parts := strings.Split(subject, ":"); len(parts) >= 2; {
		switch parts[0] {
		case "pull_request": // has no value
			parts = parts[1:]
			continue
		case "repo":
			names = append(names, "repository")
		default:
			names = append(names, parts[0])
		}
		parts = parts[2:]
	}
	return names
}

// CheckOwner returns an error if a rule would accept strangers, because its issuer is shared and its claims name
// no owner or person. Version 0.4.0 stored such rules, so it must not be called while an entry is applied.
func (r *LoginRule) CheckOwner() error {
	s, shared := sharedIssuers[r.GetIssuer()]
	if !shared || s.pinsOwner(r) || s.pins(r, s.actors) {
		return nil
	}
	return fmt.Errorf("no claim names an owner, so any account at %s can obtain a matching token: add a claim such as %s",
		r.GetIssuer(), s.owners[0])
}

// listClaims are those that issuers usually send as a list.
var listClaims = []string{"groups", "groups_direct", "cognito:groups", "roles", "amr"}

// Warnings returns the reasons why a rule is unlikely to match the callers that it is meant for.
func (r *LoginRule) Warnings() (list []string) {
	warn := func(format string, args ...any) {
		list = append(list, fmt.Sprintf("login rule %q: ", r.GetName())+fmt.Sprintf(format, args...))
	}

	if err := r.CheckOwner(); err != nil {
		warn("%v", err)
	}
	if s := sharedIssuers[r.GetIssuer()]; s.pins(r, s.actors) && !s.pinsOwner(r) {
		warn("it also matches jobs that this person triggers in a stranger's project: add a claim such as %s", s.owners[0])
	}
	if strings.Contains(r.GetAudience(), "*") {
		warn("* is not a wildcard: the audience must be exactly %q", r.GetAudience())
	}

	for _, name := range slices.Sorted(maps.Keys(r.GetClaims())) {
		if value := r.GetClaims()[name]; strings.Contains(value, "*") {
			warn("* is not a wildcard: the claim %q must be exactly %q", name, value)
		}
		if slices.Contains(listClaims, name) {
			warn("the claim %q is usually a list, and only strings match: use a claim such as sub", name)
		}
	}
	return list
}
