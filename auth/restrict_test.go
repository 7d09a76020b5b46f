package auth

import (
	"encoding/base64"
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
	s := &Store{view: &View{revision: 1, users: map[string]*User{}, roles: map[string]*Role{}, tokens: &tokenTable{}}}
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
		default:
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
		text += fmt.Sprint("; role ", name, v.roles[name].privileges)
		for _, p := range v.roles[name].perms {
			text += fmt.Sprintf(" %s:%s:%s", p.PermType, p.Key, p.RangeEnd)
		}
	}
	for _, name := range v.Users() {
		text += fmt.Sprintf("; user %s %s %v", name, v.users[name].password, v.users[name].roles)
	}
	return text
}

func TestRestrict(t *testing.T) {
	for name, c := range map[string]struct {
		target, later, want string
		changes             int
	}{
		"later grants are not taken": {"role r READ:a:c; user u p r", "role r READWRITE:a:z backup; role s; user u p r s; user v p", "role r READ:a:c; user u p r", 0},
		"deletions":                  {"role r; role s; user u p r s; user v p", "role r; user u q", "role r; user u q", 5},
		"revoked and narrowed":       {"role r READWRITE:a:c READ:d:k WRITE:x:z backup renew", "role r READ:a:c READ:e:f renew", "role r READ:a:c READ:e:f renew", 4},
		"enabled later":              {"user u p", "user u p; user root q root; on", "user u p; user root q root; on", 1},
		"root had no role":           {"user root p", "user root q root; on", "user root q root; on", 2},
		"disabled later":             {"user root p root; on", "user root q", "user root q root; on", 1},
		"root deleted later":         {"user root p root; on", "role r", "user root p root; on", 1},
	} {
		s, later := storeFrom(t, c.target), storeFrom(t, c.later).View()
		changes := s.Restrict(later)
		got, _ := s.Freeze()
		if want := summaryOf(storeFrom(t, c.want).View()); summaryOf(got) != want || len(changes) != c.changes {
			t.Errorf("%s: got %s, want %s; changes %q", name, summaryOf(got), want, changes)
		}
		for _, u := range got.users {
			if u.identity.Revision <= later.revision {
				t.Errorf("%s: signed tokens of %s stay valid", name, u.name)
			}
		}
	}
}

func TestRestrictBeside(t *testing.T) {
	const fork = "role r READ:a:c; role s; user u p r s; user gone p"
	const target = "role r READ:a:c WRITE:x:z backup; role s; role app READ:k:l; user u p app r s; user gone p; user app p app"
	for name, c := range map[string]struct{ later, want string }{
		"no change":      {fork, target},
		"removals":       {"role r; user u q", "role r WRITE:x:z backup; role app READ:k:l; user u q app; user app p app"},
		"the same names": {fork + "; role app WRITE:a:z; user app q r", strings.Replace(target, "user app p", "user app q", 1)},
	} {
		s := storeFrom(t, target)
		changes := s.RestrictBeside(storeFrom(t, c.later).View(), storeFrom(t, fork).View())
		got, _ := s.Freeze()
		if want := summaryOf(storeFrom(t, c.want).View()); summaryOf(got) != want {
			t.Errorf("%s: got %s, want %s; changes %q", name, summaryOf(got), want, changes)
		}
	}
}
