package wanted

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func newStore(t *testing.T) (s *auth.Store) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	err = db.View(func(tx *bbolt.Tx) (err error) {
		s, err = auth.Open(tx)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// applySteps applies steps to a store as the state machine does, and returns their descriptions.
func applySteps(t *testing.T, s *auth.Store, steps []Step) (texts []string) {
	t.Helper()
	for _, step := range steps {
		var err error
		switch r := step.Request.(type) {
		case *pb.AuthEnableRequest:
			err = s.Enable(r)
		case *pb.AuthDisableRequest:
			err = s.Disable(r)
		case *pb.AuthUserAddRequest:
			err = s.UserAdd(r)
		case *pb.AuthUserDeleteRequest:
			err = s.UserDelete(r)
		case *pb.AuthUserChangePasswordRequest:
			err = s.UserChangePassword(r)
		case *pb.AuthUserGrantRoleRequest:
			err = s.UserGrantRole(r)
		case *pb.AuthUserRevokeRoleRequest:
			err = s.UserRevokeRole(r)
		case *pb.AuthRoleAddRequest:
			err = s.RoleAdd(r)
		case *pb.AuthRoleDeleteRequest:
			err = s.RoleDelete(r)
		case *pb.AuthRoleGrantPermissionRequest:
			err = s.RoleGrantPermission(r)
		case *pb.AuthRoleRevokePermissionRequest:
			err = s.RoleRevokePermission(r)
		case *conclavepb.GrantRightRequest:
			err = s.RoleGrantRight(r)
		case *conclavepb.RevokeRightRequest:
			err = s.RoleRevokeRight(r)
		case *conclavepb.Limit:
			err = s.SetLimit(r)
		case *conclavepb.RemoveLimitRequest:
			err = s.RemoveLimit(r)
		default:
			t.Fatalf("unexpected request type %T", r)
		}
		if err != nil {
			t.Fatalf("%s: %v", step.Text, err)
		}

		texts = append(texts, step.Text)
	}
	return texts
}

// applyFile plans and applies a file, and checks that a second plan is empty.
func applyFile(t *testing.T, s *auth.Store, text string, prune bool) []string {
	t.Helper()
	want, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	steps, err := Plan(s.Current(), want, prune)
	if err != nil {
		t.Fatal(err)
	}
	texts := applySteps(t, s, steps)
	if again, err := Plan(s.Current(), want, prune); err != nil || len(again) > 0 {
		t.Errorf("the second plan is not empty: %v, error %v", again, err)
	}
	return texts
}

const (
	otherHash = "$2a$04$bbcdefghijklmnopqrstuuXxsYHZ9PqjM0mQd3d3bUZTXbdTzqzMK"
	firstFile = `
version: 1
authentication: on
users:
- {name: root, password-hash: ` + hash + `, roles: [root]}
- {name: alice, certificate: true, roles: [app, log]}
- {name: bob, password-hash: ` + hash + `}
roles:
- name: app
  permissions:
  - {access: readwrite, prefix: /app/}
  - {access: read, key: motd}
  rights: [backup]
- name: log
`
	secondFile = `
version: 1
authentication: on
users:
- {name: root, password-hash: ` + otherHash + `, roles: [root]}
- {name: alice, password-hash: ` + hash + `, roles: [app]}
roles:
- name: app
  permissions:
  - {access: read, prefix: /app/}
`
)

func TestPlan_steps(t *testing.T) {
	added := []string{
		`add role "root"`,
		`add role "app"`,
		`grant role "app" readwrite on prefix "/app/"`,
		`grant role "app" read on key "motd"`,
		`grant role "app" the right "backup"`,
		`add role "log"`,
		`add user "root", who logs in with a password`,
		`grant user "root" the role "root"`,
		`add user "alice", who logs in with a certificate`,
		`grant user "alice" the role "app"`,
		`grant user "alice" the role "log"`,
		`add user "bob", who logs in with a password`,
		`enable authentication`,
	}

	changed := []string{
		`grant role "app" read on prefix "/app/", replacing readwrite`,
		`change the password of user "root"`,
		`delete user "alice", to recreate it with another authentication method; its certificates stop working`,
		`add user "alice", who logs in with a password`,
		`grant user "alice" the role "app"`,
		`grant user "alice" the role "log"`,
	}

	pruned := []string{
		`revoke the role "log" from user "alice"`,
		`delete user "bob"`,
		`revoke read on key "motd" from role "app"`,
		`revoke the right "backup" from role "app"`,
		`delete role "log"`,
	}

	const empty = "version: 1\nauthentication: off\n"
	s := newStore(t)
	for _, tt := range []struct {
		name, text string
		prune      bool
		want       []string
	}{
		{"from nothing", firstFile, false, added},
		{"changes", secondFile, false, changed},
		{"removes only with prune", secondFile, true, pruned},
		{"keeps root", empty, true, []string{`delete user "alice"`, `delete role "app"`, `disable authentication`}},
	} {
		if got := applyFile(t, s, tt.text, tt.prune); !slices.Equal(got, tt.want) {
			t.Errorf("%s:\n%s\nwant\n%s", tt.name, strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
		}
	}

	if err := s.Enable(nil); err != nil {
		t.Errorf("root is gone: %v", err)
	}
}

func TestPlan_exact(t *testing.T) {
	const alice = "users: [{name: alice, certificate: true, roles: [app]}]\n"
	const header = "version: 1\nauthentication: off\n"
	emptied := []string{
		`revoke readwrite on prefix "/app/" from role "app"`, `revoke read on key "motd" from role "app"`, `revoke the right "backup" from role "app"`,
	}

	for name, tt := range map[string]struct {
		text             string
		keepExtra, prune bool
		want             []string
		refusal          string
	}{
		"an existing role":            {text: alice, want: []string{`revoke the role "log" from user "alice"`}},
		"an existing role, kept":      {text: alice, keepExtra: true},
		"an existing role, pruned":    {text: alice, prune: true, refusal: `line 3: role "app" is not defined under roles, so --prune would delete it`},
		"an unknown role":             {text: "users: [{name: a, certificate: true, roles: [b]}]", refusal: `line 3: role "b" is not defined under roles, and does not exist`},
		"a limit of an unknown role":  {text: "limits: [{role: b, reads: 1}]", refusal: `line 3: role "b" is not defined under roles, and does not exist`},
		"no permissions":              {text: "roles: [{name: app, permissions: []}]", want: emptied},
		"only a name":                 {text: "roles: [{name: app}]", refusal: `role "app" has only a name`},
		"only a name, kept":           {text: "roles: [{name: app}]", keepExtra: true},
		"only a name, of empty roles": {text: "roles: [{name: log}, {name: root}, {name: new}]", want: []string{`add role "new"`}},
		"only a name, pruned": {
			text: "roles: [{name: app}, {name: log}]", prune: true,
			want: slices.Concat([]string{`delete user "alice"`, `delete user "bob"`}, emptied),
		},
		"root keeps its role": {text: "users: [{name: root, password: keep}]"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			applyFile(t, s, strings.Replace(firstFile, "authentication: on", "authentication: off", 1), false)
			want, err := Parse([]byte(header + tt.text))
			if err != nil {
				t.Fatal(err)
			}
			want.Exact = !tt.keepExtra

			steps, err := Plan(s.Current(), want, tt.prune)
			if tt.refusal != "" {
				if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tt.refusal) {
					t.Fatalf("error %v, want one with %q", err, tt.refusal)
				}
				return
			}
			if got := applySteps(t, s, steps); err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("steps %q, want %q; error %v", got, tt.want, err)
			}
		})
	}
}

// If applying a plan is interrupted at any step, a new plan has only the remaining steps.
func TestPlan_resumes(t *testing.T) {
	want, err := Parse([]byte(firstFile))
	if err != nil {
		t.Fatal(err)
	}
	all, err := Plan(newStore(t).Current(), want, false)
	if err != nil {
		t.Fatal(err)
	}
	for done := range all {
		s := newStore(t)
		applySteps(t, s, all[:done])
		if got := applyFile(t, s, firstFile, false); len(got) != len(all)-done {
			t.Errorf("after %d of %d steps %d are left", done, len(all), len(got))
		}
	}
}

func TestPlan_rootLogin(t *testing.T) {
	s := newStore(t)
	applyFile(t, s, firstFile, false)
	want, err := Parse([]byte(strings.Replace(firstFile, "password-hash: "+hash, "certificate: true", 1)))
	if err != nil {
		t.Fatal(err)
	}
	if steps, err := Plan(s.Current(), want, true); !errors.Is(err, ErrRootLogin) {
		t.Errorf("steps %v, error %v", steps, err)
	}
}

// Granting an issue privilege with a different maximum replaces the old one, as for permissions.
func TestPlan_privilegeQuota(t *testing.T) {
	s := newStore(t)
	file := func(right string) string {
		return "version: 1\nauthentication: off\nroles:\n- name: ci\n  rights: [" + right + "]\n"
	}
	applyFile(t, s, file("issue client app-* max 20, issue client db max 1"), false)
	got := applyFile(t, s, file("issue client app-* max 5"), false)
	if want := []string{`grant role "ci" the right "issue client app-* max 5", replacing "issue client app-* max 20"`}; !slices.Equal(got, want) {
		t.Errorf("steps %q", got)
	}
	applyFile(t, s, file("issue client app-* max 7"), true)
	if got := s.Current().Role("ci").Rights(); !slices.Equal(got, []string{"issue client app-* max 7"}) {
		t.Errorf("the role has the rights %q", got)
	}
}
