package login

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/auth/oidc"
	"github.com/conclave-kv/conclave/auth/wanted"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/ledger"
	"github.com/conclave-kv/conclave/test/testissuer"
)

func TestDocs_usersFile(t *testing.T) {
	state, err := wanted.Parse([]byte(users + codeBlocks(t, "login.md", "Rules")[0]))
	testkit.Must(t, err)
	if len(state.LoginRules) != 1 || state.LoginRules[0].GetClaims()["email"] == "" {
		t.Errorf("the example has the rules %v", state.LoginRules)
	}
}

// Each limit in the table is the largest value that is accepted.
func TestDocs_limits(t *testing.T) {
	issuer := testissuer.New(t)
	rule := func(change func(*pb.LoginRule, int)) func(int) error {
		return func(n int) error {
			r := &pb.LoginRule{Name: "r", User: "app", Issuer: issuer.URL, Audience: "a", Claims: map[string]string{"0": "v"}}
			change(r, n)
			return r.Complete()
		}
	}

	tests := map[string]func(int) error{
		"size of a token": func(n int) error {
			token := issuer.Token(nil)
			_, err := oidc.Parse(token + strings.Repeat("\n", n-len(token))) // base64 ignores line breaks
			return err
		},
		"login rules": func(n int) error { return addRules(t, n) },
		"claims in a rule": rule(func(r *pb.LoginRule, n int) {
			for i := range n {
				r.Claims[fmt.Sprint(i)] = "v"
			}
		}),
		"a rule's URLs, audience and claims": rule(func(r *pb.LoginRule, n int) { r.Audience = strings.Repeat("é", n) }),
		"a rule's CA bundle":                 rule(func(r *pb.LoginRule, n int) { r.Ca = issuer.CA + strings.Repeat("#", n-len(issuer.CA)) }),
		"lifetime of a certificate":          rule(func(r *pb.LoginRule, days int) { r.LifetimeSeconds = int64(days) * 24 * 60 * 60 }),
		"certificates from logins":           rule(func(r *pb.LoginRule, n int) { r.MaxCertificates = uint32(n) }),
	}

	section := testkit.ReadPage(t, root, "docs", "limits.md").Section("Logins")
	rows := regexp.MustCompile(`(?m)^\| (.+) \| ([0-9,]+)`).FindAllStringSubmatch(section.Text, -1)
	if len(rows) != len(tests) {
		t.Errorf("%d rows, but %d tests", len(rows), len(tests))
	}

	for _, row := range rows {
		limit, err := strconv.Atoi(strings.ReplaceAll(row[2], ",", ""))
		try := tests[row[1]]
		if err != nil || try == nil {
			t.Fatalf("the row %q has no test, or no number", row[1])
		}
		if errAtLimit, errAboveLimit := try(limit), try(limit+1); errAtLimit != nil || errAboveLimit == nil {
			t.Errorf("%s: at %d: %v; above: %v", row[1], limit, errAtLimit, errAboveLimit)
		}
	}
}

// addRules adds n rules to an empty ledger.
func addRules(t *testing.T, n int) error {
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	testkit.Must(t, err)
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		l, err := ledger.Open(tx)
		testkit.Must(t, err)
		for i := 0; i < n && err == nil; i++ {
			err = l.ChangeLoginRule(&pb.LoginRuleChange{Set: &pb.LoginRule{Name: fmt.Sprint(i)}, Now: 1})
		}
		return err
	})
}
