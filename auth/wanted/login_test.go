package wanted

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const loginUsers = fileHeader + "users:\n- {name: app, certificate: true}\n- {name: admin, certificate: true, roles: [root]}\n"

// withRule returns a file with a rule, which begins on line 7, and more lines after it.
func withRule(more string) string {
	return loginUsers + `login-rules:
- name: ci
  user: app
  issuer: https://issuer.example
  audience: conclave
  claims: {repository_id: 0074}
` + more
}

func TestParse_loginRule(t *testing.T) {
	file := strings.Replace(withRule("  lifetime: 2h\n  max-certificates: 5\n  allow-root: true\n  key-url: https://keys.example\n"), "user: app", "user: admin", 1)
	s, err := Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	want := &conclavepb.LoginRule{
		Name: "ci", User: "admin", Issuer: "https://issuer.example", Audience: "conclave", Claims: map[string]string{"repository_id": "0074"},
		LifetimeSeconds: 7200, MaxCertificates: 5, AllowRoot: true, KeyUrl: "https://keys.example",
	}
	if len(s.LoginRules) != 1 || !proto.Equal(s.LoginRules[0], want) {
		t.Errorf("rules %v, want %v", s.LoginRules, want)
	}
}

func TestParse_invalidLoginRules(t *testing.T) {
	changed := func(old, next string) string { return strings.Replace(withRule(""), old, next, 1) }
	for file, want := range map[string]string{
		changed("user: app", "user: nobody"):             `line 7: user "nobody" is not defined`,
		changed("user: app", "user: admin"):              `line 7: user "admin" has the role root`,
		changed("  audience: conclave\n", ""):            "line 7: login rule: the audience is required",
		changed("https:", "http:"):                       "must be an https URL",
		changed("{repository_id: 0074}", "{}"):           "requires 1 to 16 claims",
		changed("{repository_id: 0074}", "[sub]"):        "line 11: claims must be a mapping",
		changed("0074", "[1, 2]"):                        "the value of a claim must be a string",
		changed("0074", "null"):                          "the value of a claim must be a string",
		changed("0074", "1, repository_id: 2"):           `duplicate claim "repository_id"`,
		withRule("  lifetime: 0s\n"):                     "line 12: lifetime must be a positive duration",
		withRule("  max-certificates: 0\n"):              "max-certificates must be a positive number",
		withRule("  max-certificates: 4294967297\n"):     "max-certificates must be a positive number",
		withRule("  ca: ca.pem\n"):                       "in PEM format",
		withRule("  token-file: /var/run/token\n"):       `unknown key "token-file"`,
		withRule("- {name: ci, audience: duplicated}\n"): "already defined on line 7",
	} {
		if _, err := Parse([]byte(file)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestWithLoginRules_steps(t *testing.T) {
	const (
		set      = `set login rule "ci": user "app" for repository_id=0074 from https://issuer.example`
		remove   = `remove login rule "ci", and revoke its certificates`
		recreate = `delete user "app", to recreate it with another authentication method; its certificates stop working`
		add      = `add user "app", who logs in with a password`
	)
	withPassword := func(file string) string { return strings.Replace(file, "certificate: true", "password-hash: "+hash, 1) }

	users := newStore(t)
	applyFile(t, users, loginUsers, false)
	present, err := Parse([]byte(withRule("")))
	if err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		file  string
		prune bool
		want  []string
	}{
		"unchanged":          {withRule(""), true, nil},
		"widened":            {withRule("  lifetime: 48h\n"), false, []string{set}},
		"narrowed":           {withRule("  lifetime: 1h\n"), false, []string{set + ", and revoke its certificates"}},
		"renamed":            {strings.Replace(withRule(""), "name: ci", "name: cd", 1), true, []string{remove, strings.Replace(set, "ci", "cd", 1)}},
		"no section":         {loginUsers, true, nil},
		"not pruned":         {loginUsers + "login-rules: []\n", false, nil},
		"pruned":             {loginUsers + "login-rules: []\n", true, []string{remove}},
		"user pruned":        {strings.Replace(loginUsers, "- {name: app, certificate: true}\n", "", 1), true, []string{remove, `delete user "app"`}},
		"user recreated":     {withPassword(withRule("")), false, []string{remove, recreate, add, set}},
		"recreated, no rule": {withPassword(loginUsers), false, []string{remove, recreate, add}},
	} {
		want, err := Parse([]byte(c.file))
		if err != nil {
			t.Fatal(err)
		}

		steps, err := Plan(users.Current(), want, c.prune)
		var got []string
		for _, step := range WithLoginRules(steps, present.LoginRules, want, c.prune, 1000) {
			got = append(got, step.Text)
			change, ok := step.Request.(*conclavepb.LoginRuleChange)
			if ok && (change.GetNow() != 1000 || (change.GetRemove() == "ci") != (step.Text == remove)) {
				t.Errorf("%s: the request of %q is %v", name, step.Text, change)
			}
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: steps %q, error %v; want %q", name, got, err, c.want)
		}
	}
}
