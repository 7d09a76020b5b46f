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

// checkDerived recomputes the state that a View maintains incrementally, and fails if it differs: the merged
// ranges of each role, the effective permissions of each user, and the index from roles to users.
func checkDerived(t *testing.T, v *View) {
	t.Helper()
	for name, r := range v.roles.All() {
		if want := grantOf(r.perms); !slices.Equal(r.grant.read, want.read) || !slices.Equal(r.grant.write, want.write) {
			t.Fatalf("merged ranges of role %s = %q, want %q", name, r.grant, want)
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
			t.Fatalf("derived user = %+v, want %+v", *u, want)
		}
	}

	if !reflect.DeepEqual(indexed, scanned) {
		t.Fatalf("users by role = %v, want %v", indexed, scanned)
	}
}

// writeBatch writes Changes in one transaction.
func (b *fixture) writeBatch(list []*Changes) {
	must(b.t, b.db.Update(func(tx *bbolt.Tx) error {
		for _, c := range list {
			must(b.t, c.Write(tx, list[len(list)-1]))
		}
		return nil
	}))
}

// Derived state must stay correct through random changes, a reload, a restore and an import.
func TestView_derivedMatchesRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	b := newFixture(t)
	replica := newFixture(t)
	model := &referenceModel{roles: map[string][]*authpb.Permission{}, users: map[string][]string{Root: {Root}}}
	b.enable()
	b.commit()

	for range 200 {
		backup := b.View()
		var pending []*Changes
		for range 1 + rng.IntN(40) {
			model.change(t, rng, b.Store)
			checkDerived(t, b.Current())
			if _, changes := b.Freeze(); changes != nil {
				pending = append(pending, changes)
			}
		}

		// Persist the changes, and reload the store from the database.
		b.writeBatch(pending)
		want := dumpView(t, b.View())
		b.Store = b.load()
		if got := dumpView(t, b.View()); got != want {
			t.Fatalf("state after reload:\n%s\nwant:\n%s", got, want)
		}

		// Restrict and Import build a View by other code paths.
		restored := backup.Fork()
		restored.Restrict(b.View())
		must(t, b.db.View(func(tx *bbolt.Tx) error { return replica.Import(UsersIn(tx)) }))
		for _, v := range []*View{backup, b.View(), restored.Current(), replica.Current()} {
			checkDerived(t, v)
		}
	}
}

// The memory that a change allocates must not be proportional to the number of users.
func TestStore_changeDoesNotCopyUsers(t *testing.T) {
	allocatedBytes := func(users int) uint64 {
		b := newFixture(t)
		b.addRole("shared")
		add := func(name string) {
			b.addRole(name, perm(readWrite, name, ""))
			b.addUser(name, name, "shared")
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

	if few, many := allocatedBytes(300), allocatedBytes(3000); many > 2*few {
		t.Errorf("allocated %d bytes with 300 users and %d with 3,000, want at most twice as many", few, many)
	}
}

// The order is part of the stored record, which must be the same on members of all versions.
func TestRoleGrantPermission_order(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	b := newFixture(t)

	// Start from a stored role whose permissions are not sorted.
	want := []*authpb.Permission{perm(read, "7", ""), perm(read, "2", "")}
	record, err := (&Role{name: "r", perms: want}).encode()
	must(t, err)
	must(t, b.view.loadRole([]byte("r"), record))

	for _, n := range rng.Perm(50) {
		p := perm(readWrite, fmt.Sprint(rng.IntN(10)), fmt.Sprint("end-", n))
		must(t, b.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: p}))
		want = append(want, p)
	}

	slices.SortStableFunc(want, byKey)
	if got := b.Current().Role("r").Permissions(); !slices.EqualFunc(got, want, samePermission) {
		t.Errorf("permissions %v, want %v", got, want)
	}
}

// Granting many permissions to one role must not rebuild or rewrite the role each time.
func TestRoleGrantPermission_largeRole(t *testing.T) {
	b := newFixture(t)
	b.addRole("r")
	b.addUser("alice", "r")
	var pending []*Changes
	grant := func() {
		must(t, b.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm(readWrite, fmt.Sprint("key-", len(pending)), "")}))
		_, changes := b.Freeze()
		pending = append(pending, changes)
	}
	if first, later := testing.AllocsPerRun(20, grant), testing.AllocsPerRun(500, grant); later > 2*first {
		t.Errorf("allocations per grant: %v for a small role and %v for a large one, want at most twice as many", first, later)
	}

	// Write skips the second version of the role, because the third supersedes it.
	b.writeBatch(pending[:1])
	must(t, b.db.Update(func(tx *bbolt.Tx) error { return pending[1].Write(tx, pending[2]) }))
	if len(b.load().View().Role("r").Permissions()) != 1 {
		t.Error("Write wrote a superseded version of the role")
	}
}
