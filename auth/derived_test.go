package auth

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// checkDerived compares what a View maintains incrementally with a computation from its records.
func checkDerived(t *testing.T, v *View) {
	t.Helper()
	for name, r := range v.roles.All() {
		if want := grantOf(r.perms); !slices.Equal(r.grant.read, want.read) || !slices.Equal(r.grant.write, want.write) {
			t.Fatalf("role %s has %q, want %q", name, r.grant, want)
		}
	}

	indexed := map[string][]string{}
	scanned := map[string][]string{}
	for role, users := range v.usersOf.All() {
		indexed[role] = users.Keys()
	}

	for name, u := range v.users.All() {
		for _, role := range u.roles {
			scanned[role] = append(scanned[role], name)
		}
		want := *u
		v.derive(&want)
		if !reflect.DeepEqual(*u, want) {
			t.Fatalf("user %+v, want %+v", *u, want)
		}
	}

	if !reflect.DeepEqual(indexed, scanned) {
		t.Fatalf("the users of roles are %v, want %v", indexed, scanned)
	}
}

// writeTogether writes Changes in one transaction.
func (b *fixture) writeTogether(list []*Changes) {
	must(b.t, b.db.Update(func(tx *bbolt.Tx) error {
		for _, c := range list {
			must(b.t, c.WriteUpTo(tx, list[len(list)-1]))
		}
		return nil
	}))
}

func TestView_derivedMatchesRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	b := newFixture(t)
	follower := newFixture(t)
	n := &naive{roles: map[string][]*authpb.Permission{}, users: map[string][]string{Root: {Root}}}
	b.enable()
	b.commit()

	for range 200 {
		backup := b.View()
		var pending []*Changes
		for range 1 + rng.IntN(40) {
			n.change(t, rng, b.Store)
			checkDerived(t, b.Current())
			if _, changes := b.Freeze(); changes != nil {
				pending = append(pending, changes)
			}
		}

		b.writeTogether(pending)
		want := dumpView(t, b.View())
		b.Store = b.load()
		if got := dumpView(t, b.View()); got != want {
			t.Fatalf("the file holds\n%s\ninstead of\n%s", got, want)
		}

		restored := backup.Fork()
		restored.Restrict(b.View())
		must(t, b.db.View(func(tx *bbolt.Tx) error { return follower.Import(UsersIn(tx)) }))
		for _, v := range []*View{backup, b.View(), restored.Current(), follower.Current()} {
			checkDerived(t, v)
		}
	}
}

func TestStore_changeDoesNotCopyUsers(t *testing.T) {
	cost := func(users int) uint64 {
		b := newFixture(t)
		b.role("shared")
		add := func(name string) {
			b.role(name, perm(both, name, ""))
			b.user(name, name, "shared")
			b.Freeze()
		}
		for n := range users {
			add(fmt.Sprint(n))
		}

		return testkit.AllocatedBy(func() {
			for n := range 50 {
				name := fmt.Sprint(n, "-more")
				add(name)
				must(t, b.RoleDelete(&pb.AuthRoleDeleteRequest{Role: name}))
				must(t, b.UserDelete(&pb.AuthUserDeleteRequest{Name: name}))
			}
		})
	}

	if few, many := cost(300), cost(3000); many > 2*few {
		t.Errorf("%d bytes among 300 users, and %d among 3,000", few, many)
	}
}

// The order is part of the stored record, which must be the same on members of all versions.
func TestRoleGrantPermission_order(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	b := newFixture(t)
	want := []*authpb.Permission{perm(read, "7", ""), perm(read, "2", "")}
	record, err := (&Role{name: "r", perms: want}).encode()
	must(t, err)
	must(t, b.view.loadRole([]byte("r"), record))
	for _, n := range rng.Perm(50) {
		p := perm(both, fmt.Sprint(rng.IntN(10)), fmt.Sprint("end-", n))
		must(t, b.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p}))
		want = append(want, p)
	}
	slices.SortStableFunc(want, byKey)
	if got := b.Current().Role("r").Permissions(); !slices.EqualFunc(got, want, samePermission) {
		t.Errorf("permissions %v, want %v", got, want)
	}
}

func TestRoleGrantPermission_largeRole(t *testing.T) {
	b := newFixture(t)
	b.role("r")
	b.user("alice", "r")
	var pending []*Changes
	grant := func() {
		must(t, b.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm(both, fmt.Sprint("key-", len(pending)), "")}))
		_, changes := b.Freeze()
		pending = append(pending, changes)
	}
	if first, later := testing.AllocsPerRun(20, grant), testing.AllocsPerRun(500, grant); later > 2*first {
		t.Errorf("%v allocations for a permission of a small role, and %v of a large one", first, later)
	}

	b.writeTogether(pending[:1])
	must(t, b.db.Update(func(tx *bbolt.Tx) error { return pending[1].WriteUpTo(tx, pending[2]) }))
	if len(b.load().View().Role("r").Permissions()) != 1 {
		t.Error("a role was written although the same transaction replaces it")
	}
}
