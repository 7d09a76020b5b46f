package conclavepb

import (
	"strings"
	"testing"
)

const github = "https://token.actions.githubusercontent.com"

func ruleWithClaims(issuer, claims string) *LoginRule {
	r := &LoginRule{Name: "r", User: "app", Issuer: issuer, Audience: "kv", Claims: map[string]string{}}
	for claim := range strings.FieldsSeq(claims) {
		name, value, _ := strings.Cut(claim, "=")
		r.Claims[name] = value
	}
	return r
}

func TestLoginRule_sharedIssuerRequiresOwner(t *testing.T) {
	for issuer, tt := range map[string]struct{ valid, invalid []string }{
		github: {
			valid: []string{
				"repository_id=1 ref=main", "repository_owner=acme", "enterprise_id=2", "actor_id=3",
				"workflow_ref=acme/app/ci.yml@main", "sub=repo:acme/app:pull_request", "sub=repo:acme@1/app@2:ref:main",
				"sub=environment:a%3Ab:repository_owner:acme", "sub=pull_request:repository_id:1",
			},
			invalid: []string{
				"ref=main environment=production", "job_workflow_ref=acme/app/ci.yml@main", "repository_visibility=private",
				"sub=job_workflow_ref:acme/app/ci.yml@main", "sub=environment:repo:ref:main", "sub=pull_request",
			},
		},
		"https://gitlab.com": {
			valid:   []string{"namespace_id=1", "user_id=1", "sub=project_path:acme/app:ref_type:branch:ref:main", "sub=17"},
			invalid: []string{"ref=main ref_protected=true", "ci_config_ref_uri=gitlab.com/acme/app//ci.yml", "runner_id=1"},
		},
		"https://agent.buildkite.com": {[]string{"organization_slug=acme"}, []string{"pipeline_slug=app"}},
		"https://app.terraform.io":    {[]string{"terraform_workspace_id=ws-1"}, []string{"terraform_workspace_name=app"}},
		"https://app.eu.terraform.io": {[]string{"terraform_workspace_id=ws-1"}, []string{"terraform_workspace_name=app"}},
		"https://accounts.google.com": {[]string{"sub=1", "hd=example.com", "email=a@example.com"}, []string{"name=Alice"}},
		github + "/acme":              {valid: []string{"ref=main"}},
		"https://gitlab.example.com":  {valid: []string{"ref=main"}},
	} {
		for _, claims := range tt.valid {
			if err := ruleWithClaims(issuer, claims).Complete(); err != nil {
				t.Errorf("%s with %s: %v", issuer, claims, err)
			}
		}
		for _, claims := range tt.invalid {
			if ruleWithClaims(issuer, claims).Complete() == nil {
				t.Errorf("%s with %s is accepted", issuer, claims)
			}
		}
	}
}

func TestLoginRule_warnings(t *testing.T) {
	for claims, want := range map[string]string{
		"repository_id=1 actor=alice": "",
		"actor=alice":                 "stranger's project",
		"ref=main":                    "no claim names an owner",
		"sub=repo:acme/app:*":         "not a wildcard",
		"repository_id=1 groups=ops":  "usually a list",
	} {
		got := strings.Join(ruleWithClaims(github, claims).Warnings(), "\n")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", claims, got, want)
		}
	}
}
