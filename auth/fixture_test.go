package auth

import (
	"encoding/base64"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// fixture is a Store with its own database file.
type fixture struct {
	*Store
	t  testing.TB
	db *bbolt.DB
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	b := &fixture{t: t, db: db}
	b.Store = b.load()
	return b
}

func (b *fixture) load() (s *Store) {
	b.t.Helper()
	must(b.t, b.db.View(func(tx *bbolt.Tx) (err error) {
		s, err = Open(tx)
		return err
	}))
	return s
}

// commit freezes the pending changes and writes them to the file.
func (b *fixture) commit() {
	b.t.Helper()
	if _, changes := b.Freeze(); changes != nil {
		must(b.t, b.db.Update(func(tx *bbolt.Tx) error { return changes.Write(tx, changes) }))
	}
}

var must = testkit.Must

func hashed(password string) string { return base64.StdEncoding.EncodeToString([]byte(password)) }

func (b *fixture) addUser(name string, roles ...string) {
	b.t.Helper()
	must(b.t, b.UserAdd(&pb.AuthUserAddRequest{Name: name, HashedPassword: hashed("pw")}))
	for _, r := range roles {
		must(b.t, b.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: name, Role: r}))
	}
}

func (b *fixture) addRole(name string, perms ...*authpb.Permission) {
	b.t.Helper()
	must(b.t, b.RoleAdd(&pb.AuthRoleAddRequest{Name: name}))
	for _, p := range perms {
		must(b.t, b.RoleGrantPermission(&pb.AuthRoleGrantPermissionRequest{Name: name, Perm: p}))
	}
}

func perm(kind authpb.Permission_Type, key, end string) *authpb.Permission {
	return &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}
}

const (
	read      = authpb.Permission_READ
	write     = authpb.Permission_WRITE
	readWrite = authpb.Permission_READWRITE
)

// enable creates the user root and enables authentication.
func (b *fixture) enable() {
	b.t.Helper()
	b.addUser(Root, Root)
	must(b.t, b.Enable(nil))
}

// fakeLeases maps lease IDs to their keys, for Authorize.
type fakeLeases map[int64][]string

func (l fakeLeases) EachLeaseKey(id int64, fn func([]byte) bool) {
	for _, k := range l[id] {
		if !fn([]byte(k)) {
			return
		}
	}
}

func (l fakeLeases) EachAttachedKey(fn func([]byte) bool) {
	for id := range l {
		l.EachLeaseKey(id, fn)
	}
}

// authorize authorizes a request from the named user against the current state.
func (b *fixture) authorize(name, method string, req any, leases fakeLeases) error {
	b.t.Helper()
	return Authorize(b.Current(), b.Current().User(name).Identity(), method, req, leases)
}
