package login

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	github  = "https://token.actions.githubusercontent.com" // never contacted: the rules have a key URL
	noOwner = "no claim names an owner"
)

// expectOutput runs a script that must succeed, and print a text.
func (s *shell) expectOutput(want, script string) {
	s.t.Helper()
	if out := s.run("exec 2>&1; " + script); !strings.Contains(out, want) {
		s.t.Errorf("%s: want %q, got:\n%s", script, want, out)
	}
}

func TestRules_refusalsAndWarnings(t *testing.T) {
	testkit.SkipUnlessLong(t)
	c := launchCluster(t, testproc.NewCluster(t, 1))
	file := func(claims string) string {
		return write(t, c.root.dir, "rules.yaml", users+
			"login-rules: [{name: ci, user: app, audience: kv, issuer: '"+github+"', claims: {"+claims+"}}]")
	}
	c.root.expectFailure(noOwner, "conclave apply -f "+file("ref: main"))
	c.root.expectOutput("not a wildcard", "conclave apply -f "+file("repository: acme/*"))
	c.root.expectOutput("usually a list", "conclave login-rule set ops --user app --audience kv --issuer https://id.invalid groups=ops")

	first := testproc.NewCluster(t, 1)
	first.Secret = c.Secret
	refused := first.Members[0].Launch("--first-state", file("ref: main"))
	refused.AwaitOutput(testproc.RunTimeout, noOwner)
	refused.Kill()
	first.Members[0].Launch("--first-state", file("repository: acme/*")).AwaitOutput(testproc.RunTimeout, "not a wildcard")
}

// A mock stands in for both issuers. Like them, it omits email_verified.
func TestEntraAndOkta_recipe(t *testing.T) {
	testkit.SkipUnlessLong(t)
	issuer := testissuer.New(t)
	c := launchCluster(t, testproc.NewCluster(t, 1))
	mock := issuer.URL + " --ca-file " + write(t, c.root.dir, "issuer.pem", issuer.CA)
	c.root.run(adapt(t, codeBlocks(t, "login.md", "Entra ID and Okta")[0],
		"https://login.microsoftonline.com/TENANT_ID/v2.0", mock, "https://example.okta.com", mock))
	for claim, id := range map[string]string{"oid": "OBJECT_ID", "sub": "USER_ID"} {
		token := issuer.Token(map[string]any{"aud": "CLIENT_ID", "email": "alice@example.com", claim: id})
		c.root.run(c.login(write(t, c.root.dir, "token", token), claim))
	}
}
