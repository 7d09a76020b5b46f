package auth

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// storeFrom builds a Store from statements such as "user NAME PASSWORD ROLE...", separated by ";".
func storeFrom(t *testing.T, statements string) *Store {
	t.Helper()
	s := &Store{view: &View{revision: 1, tokens: &tokenTable{}}}
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}

	for statement := range strings.SplitSeq(statements, ";") {
		switch w := strings.Fields(statement); w[0] {
		case "on":
			check(s.Enable(nil))
		case "user":
			check(s.UserAdd(&pb.AuthUserAddRequest{Name: w[1], HashedPassword: base64.StdEncoding.EncodeToString([]byte(w[2]))}))
			for _, role := range w[3:] {
				check(s.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: w[1], Role: role}))
			}
		default: // role NAME GRANT..., where a grant is a privilege or TYPE:KEY:END
			check(s.RoleAdd(&pb.AuthRoleAddRequest{Name: w[1]}))
			for _, grant := range w[2:] {
				if p := strings.Split(grant, ":"); len(p) == 1 {
					check(s.RoleGrantRight(&conclavepb.GrantRightRequest{Role: w[1], Right: grant}))
				} else {
					perm := &authpb.Permission{PermType: authpb.Permission_Type(authpb.Permission_Type_value[p[0]]), Key: []byte(p[1]), RangeEnd: []byte(p[2])}
					check(s.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: w[1], Perm: perm}))
				}
			}
		}
	}

	s.Freeze()
	return s
}

func summaryOf(v *View) string {
	text := fmt.Sprint("enabled ", v.enabled)
	for _, name := range v.Roles() {
		text += fmt.Sprint("; role ", name, v.Role(name).privileges)
		for _, p := range v.Role(name).perms {
			text += fmt.Sprintf(" %s:%s:%s", p.PermType, p.Key, p.RangeEnd)
		}
	}
	for _, name := range v.Users() {
		text += fmt.Sprintf("; user %s %s %v", name, v.User(name).password, v.User(name).roles)
	}
	return text
}

func TestRestrict(t *testing.T) {
	for name, c := range map[string]struct {
		target, later, want string
		changes             int
	}{
		"later grants are ignored": {"role r READ:a:c; user u p r", "role r READWRITE:a:z backup; role s; user u p r s; user v p", "role r READ:a:c; user u p r", 0},
		"deletions":                {"role r; role s; user u p r s; user v p", "role r; user u q", "role r; user u q", 5},
		"revoked and narrowed":     {"role r READWRITE:a:c READ:d:k WRITE:x:z backup renew", "role r READ:a:c READ:e:f renew", "role r READ:a:c READ:e:f renew", 4},
		"enabled later":            {"user u p", "user u p; user root q root; on", "user u p; user root q root; on", 1},
		"root had no role":         {"user root p", "user root q root; on", "user root q root; on", 2},
		"disabled later":           {"user root p root; on", "user root q", "user root q root; on", 1},
		"root deleted later":       {"user root p root; on", "role r", "user root p root; on", 1},
	} {
		s := storeFrom(t, c.target)
		later := storeFrom(t, c.later).View()

		changes := s.Restrict(later)
		got, _ := s.Freeze()
		if want := summaryOf(storeFrom(t, c.want).View()); summaryOf(got) != want || len(changes) != c.changes {
			t.Errorf("%s: got %s, want %s; changes %q", name, summaryOf(got), want, changes)
		}

		for _, u := range got.users.All() {
			if u.identity.Revision <= later.revision {
				t.Errorf("%s: signed tokens of %s stay valid", name, u.name)
			}
		}
	}
}

// The first restore went back to a state without the user app. Its cluster removes nothing unless it changes users.
func TestAddsNothingTo(t *testing.T) {
	const first, newest = "user root p root", "user root p root; user app p"
	for name, c := range map[string]struct {
		change func(*Store) error
		want   bool
	}{
		"no change":              {func(*Store) error { return nil }, true},
		"authentication enabled": {func(s *Store) error { return s.Enable(nil) }, false},
		"added and deleted again": {func(s *Store) error {
			return errors.Join(s.UserAdd(&pb.AuthUserAddRequest{Name: "app"}), s.UserDelete(&pb.AuthUserDeleteRequest{Name: "app"}))
		}, false},
	} {
		between := storeFrom(t, first)
		target := storeFrom(t, newest)
		between.Restrict(storeFrom(t, newest).View())
		target.Restrict(storeFrom(t, newest).View())

		if err := c.change(between); err != nil {
			t.Fatal(err)
		}
		if got := between.Current().AddsNothingTo(target.Current()); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestSucceeds(t *testing.T) {
	const monday, tuesday = "user al old", "role a; user al new"
	for later, want := range map[string]string{
		tuesday:                         "",
		tuesday + "; role b":            "",
		"role a; role b; user al newer": "",
		"role a; role b":                "", // al was deleted
		monday:                          "changes to users",
		monday + "; role a; role b":     `password of user "al"`,
		"role b; user al other":         `password of user "al"`,
	} {
		err := storeFrom(t, later).View().Succeeds(storeFrom(t, tuesday).View())
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", later, err, want)
		}
	}
}

func TestRemovedIn(t *testing.T) {
	const base = "role r READ:a:c backup; role s; user u p r s; user v p"

	for name, c := range map[string]struct{ backup, fork, want string }{
		"never had":         {"role r READ:a:z backup renew; role s; role t; user u q r s t; user v p; user w p", base, ""},
		"only additions":    {base, base + "; role t; user w p t", ""},
		"removed in both":   {"role r READ:a:c; user u q r", "role r READ:a:c; user u q r", ""},
		"user and role":     {base, "role r READ:a:c backup; user u p r", `role "s" of user "u", user "v", role "s"`},
		"password":          {base, "role r READ:a:c backup; role s; user u q r s; user v p", `the password of user "u"`},
		"privilege":         {base, "role r READ:a:c; role s; user u p r s; user v p", `permissions of role "r"`},
		"widened in backup": {"role r READ:a:z", "role r backup", `permissions of role "r"`},
		"authentication":    {base, base + "; user root p root; on", "access without authentication"},
	} {
		removed := storeFrom(t, c.backup).View().RemovedIn(storeFrom(t, c.fork).View(), storeFrom(t, base).View())
		if got := strings.Join(removed, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
