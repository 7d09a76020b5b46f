package auth

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func userSubject(name string) *conclavepb.LimitSubject {
	return &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_User{User: name}}
}

func roleSubject(name string) *conclavepb.LimitSubject {
	return &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Role{Role: name}}
}

func prefixSubject(prefix string) *conclavepb.LimitSubject {
	return &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{Prefix: []byte(prefix)}}
}

// Limits survive reopening the state file, and the deletion of their users and roles.
func TestStore_limits(t *testing.T) {
	b := newFixture(t)
	b.addRole("apps")
	b.addUser("alice")
	before := b.Current().Revision()
	for i, s := range []*conclavepb.LimitSubject{userSubject("alice"), userSubject("not a user yet"), roleSubject("apps"), prefixSubject(""), prefixSubject("/jobs/"), userSubject("alice")} {
		must(t, b.SetLimit(&conclavepb.Limit{Subject: s, Writes: uint64(i + 1)}))
	}
	b.commit()

	check := func(when string, want ...string) {
		t.Helper()
		for which, v := range map[string]*View{"memory": b.View(), "the file": b.load().View()} {
			var got []string
			for _, l := range v.Limits().All() {
				got = append(got, fmt.Sprint(l.GetSubject().Text(), " ", l.GetWrites()))
				if !proto.Equal(v.Limits().Find(l.GetSubject()), l) {
					t.Errorf("%s, in %s, %s is not found", when, which, l.GetSubject().Text())
				}
			}
			if strings.Join(got, ", ") != strings.Join(want, ", ") {
				t.Errorf("%s, %s has %q", when, which, got)
			}
		}
	}

	check("at first", "all keys 4", `prefix "/jobs/" 5`, `each user with the role "apps" 3`, `user "alice" 6`, `user "not a user yet" 2`)
	if b.Current().Revision() != before {
		t.Error("setting a limit changed the auth revision")
	}

	must(t, b.UserDelete(&pb.AuthUserDeleteRequest{Name: "alice"}))
	must(t, b.RoleDelete(&pb.AuthRoleDeleteRequest{Role: "apps"}))
	must(t, b.RemoveLimit(&conclavepb.RemoveLimitRequest{Subject: prefixSubject("")}))
	must(t, b.RemoveLimit(&conclavepb.RemoveLimitRequest{Subject: userSubject("not a user yet")}))
	b.commit()
	check("after removals", `prefix "/jobs/" 5`, `each user with the role "apps" 3`, `user "alice" 6`)

	for _, s := range []*conclavepb.LimitSubject{prefixSubject("/jobs/"), roleSubject("apps"), userSubject("alice")} {
		must(t, b.RemoveLimit(&conclavepb.RemoveLimitRequest{Subject: s}))
	}
	b.commit()
	check("at the end")
	if b.View().Limits() != nil {
		t.Error("Limits is not nil after the last limit was removed")
	}
}

func TestStore_limitsRefused(t *testing.T) {
	b := newFixture(t)
	long := strings.Repeat("x", maxName)
	for i, c := range []struct {
		limit *conclavepb.Limit
		want  error
	}{
		{&conclavepb.Limit{}, ErrLimitEmpty},
		{&conclavepb.Limit{Reads: 1}, ErrLimitEmpty},
		{&conclavepb.Limit{Subject: userSubject("a")}, ErrLimitEmpty},
		{&conclavepb.Limit{Subject: userSubject(""), Reads: 1}, ErrUserEmpty},
		{&conclavepb.Limit{Subject: roleSubject("none"), Reads: 1}, ErrRoleNotFound},
		{&conclavepb.Limit{Subject: userSubject(long), Reads: 1}, ErrNameTooLong}, // too long for a key in the state file
		{&conclavepb.Limit{Subject: prefixSubject(long), Reads: 1}, ErrNameTooLong},
		{&conclavepb.Limit{Subject: prefixSubject(long[10:]), Reads: 1}, nil},
	} {
		if err := b.SetLimit(c.limit); !errors.Is(err, c.want) {
			t.Errorf("limit %d: %v, want %v", i, err, c.want)
		}
	}

	if err := b.RemoveLimit(&conclavepb.RemoveLimitRequest{Subject: userSubject("a")}); !errors.Is(err, ErrLimitNotFound) {
		t.Errorf("removing an unknown limit: %v", err)
	}

	for n := range maxLimits - 1 {
		must(t, b.SetLimit(&conclavepb.Limit{Subject: userSubject(fmt.Sprint(n)), Reads: 1}))
	}
	if err := b.SetLimit(&conclavepb.Limit{Subject: userSubject("more"), Reads: 1}); !errors.Is(err, ErrTooManyLimits) {
		t.Errorf("one too many: %v", err)
	}

	must(t, b.SetLimit(&conclavepb.Limit{Subject: userSubject("7"), Reads: 2}))
	b.commit()
}
