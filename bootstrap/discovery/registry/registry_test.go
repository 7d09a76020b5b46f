package registry

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"
)

// fixture is a registry on a real file. Each commit writes, loads the file again
// and compares, so every test ends with the file equal to the state.
type fixture struct {
	t  *testing.T
	db *bbolt.DB
	r  *Registry
}

func open(t *testing.T) *fixture {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(t.TempDir(), "db"), 0o600, &bbolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	f := &fixture{t: t, db: db}
	f.r = f.load()
	return f
}

func (f *fixture) load() (r *Registry) {
	f.t.Helper()
	err := f.db.View(func(tx *bbolt.Tx) (err error) {
		r, err = Open(tx)
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

// apply runs a command, whose answer must be want, and commits.
func (f *fixture) apply(want error, cmd []byte, err error) *View {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
	if err := f.r.Apply(cmd); !errors.Is(err, want) {
		f.t.Fatalf("answer %v, want %v", err, want)
	}

	v, c := f.r.Freeze()
	if err := f.db.Update(c.Write); err != nil {
		f.t.Fatal(err)
	}

	got := f.load().View()
	if got.index != v.index || got.bytes != v.bytes || got.earliestExpiry < v.earliestExpiry ||
		fmt.Sprint(got.Tokens()) != fmt.Sprint(v.Tokens()) {
		f.t.Fatalf("the file holds %v at %d, the view %v at %d", got.Tokens(), got.index, v.Tokens(), v.index)
	}
	return v
}

func (f *fixture) setSize(want error, token string, size uint32) *View {
	f.t.Helper()
	cmd, err := SetSize(token, size, 1000, 1)
	return f.apply(want, cmd, err)
}

func (f *fixture) register(want error, token, member, value string) *View {
	f.t.Helper()
	cmd, err := Register(token, member, value, 1)
	return f.apply(want, cmd, err)
}

func members(t *testing.T, v *View, token string) (ids []string) {
	t.Helper()
	found, ok := v.Token(token, 1)
	if !ok {
		t.Fatalf("token %s is gone", token)
	}
	for _, m := range found.GetMembers() {
		ids = append(ids, m.GetMember())
	}
	return ids
}

func TestRegistry_order(t *testing.T) {
	f := open(t)
	f.setSize(nil, "a/t", 2)
	f.register(nil, "a/t", "ff", "m1=http://127.0.0.1:1")
	f.register(nil, "a/t", "1", "m2=http://127.0.0.1:2")
	v := f.register(nil, "a/t", "5", "m3=http://127.0.0.1:3")
	if got := members(t, v, "a/t"); !reflect.DeepEqual(got, []string{"ff", "1", "5"}) {
		t.Errorf("members %v are not in the order in which they came", got)
	}
	token, _ := v.Token("a/t", 1)
	for i, m := range token.GetMembers() {
		if m.GetCreated() != uint64(i+2) {
			t.Errorf("member %d has index %d", i, m.GetCreated())
		}
	}
}

// A member whose first attempt failed can register again, as long as no cluster can have formed
// from it.
func TestRegistry_registersAgain(t *testing.T) {
	f := open(t)
	f.register(ErrNoToken, "t", "1", "m1=http://127.0.0.1:1")
	f.setSize(nil, "t", 2)
	f.register(nil, "t", "1", "m1=http://127.0.0.1:1")
	f.register(nil, "t", "1", "m1=http://127.0.0.1:1")
	f.register(ErrExists, "t", "1", "other=http://127.0.0.1:1")
	f.register(nil, "t", "2", "m2=http://127.0.0.1:2")
	v := f.register(ErrExists, "t", "1", "m1=http://127.0.0.1:1")
	if got := members(t, v, "t"); len(got) != 2 {
		t.Errorf("members %v", got)
	}
}

func TestRegistry_size(t *testing.T) {
	f := open(t)
	f.setSize(nil, "t", 3)
	f.setSize(nil, "t", 5)
	f.register(nil, "t", "1", "m1=http://127.0.0.1:1")
	f.setSize(nil, "t", 5)
	f.setSize(ErrInUse, "t", 3)
	for _, size := range []uint32{0, MaxSize + 1, 1 << 31} {
		f.setSize(ErrInvalid, "u", size)
	}
	for _, token := range []string{"", "/t", "t/", "a//b", "a/../b", "_config", strings.Repeat("x", maxPath+1)} {
		f.setSize(ErrInvalid, token, 3)
	}
}

func TestRegistry_removes(t *testing.T) {
	f := open(t)
	f.setSize(nil, "t", 2)
	f.register(nil, "t", "1", "m1=http://127.0.0.1:1")
	remove := func(want error, member string) *View {
		cmd, err := Remove("t", member, 1)
		return f.apply(want, cmd, err)
	}

	remove(ErrNoMember, "2")
	if v := remove(nil, "1"); len(members(t, v, "t")) != 0 {
		t.Error("the member is still there")
	}
	before := f.r.View().Index()
	if v := remove(nil, ""); len(v.Tokens()) != 0 || v.Index() != before+1 {
		t.Errorf("tokens %v at %d", v.Tokens(), v.Index())
	}
	remove(ErrNoToken, "")
}

func TestRegistry_expires(t *testing.T) {
	f := open(t)
	for i, expires := range []int64{100, 300, 200} {
		cmd, err := SetSize(fmt.Sprint("t", i), 3, expires, 1)
		f.apply(nil, cmd, err)
	}
	if _, ok := f.r.View().Token("t0", 101); ok {
		t.Error("an expired token is shown")
	}

	cmd, err := Register("t1", "1", "m1=http://127.0.0.1:1", 250)
	if v := f.apply(nil, cmd, err); len(v.Tokens()) != 1 || v.earliestExpiry != 300 {
		t.Errorf("remaining tokens %v, earliest expiry %d", v.Tokens(), v.earliestExpiry)
	}
	cmd, err = Register("t1", "2", "m2=http://127.0.0.1:2", 301)
	f.apply(ErrNoToken, cmd, err)
}

// Unused tokens make room for new ones; used ones stay.
func TestRegistry_full(t *testing.T) {
	f := open(t)
	apply := func(want error, cmd []byte, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if err := f.r.Apply(cmd); !errors.Is(err, want) {
			t.Fatalf("answer %v, want %v", err, want)
		}
	}

	for i := range maxTokens {
		cmd, err := SetSize(fmt.Sprint("t", i), 3, 1000, 1)
		apply(nil, cmd, err)
	}
	use := func(token string) {
		cmd, err := Register(token, "1", "m1=http://127.0.0.1:1", 1)
		apply(nil, cmd, err)
	}

	use("t0")
	v := f.setSize(nil, "one more", 3)
	if _, ok := v.Token("t0", 1); !ok || len(v.Tokens()) != maxTokens {
		t.Errorf("%d tokens; the used one was kept: %t", len(v.Tokens()), ok)
	}

	for _, token := range v.Tokens() {
		if len(token.GetMembers()) == 0 {
			use(token.GetPath())
		}
	}
	f.setSize(ErrFull, "too much", 3)
}

func TestRegistry_badMembers(t *testing.T) {
	f := open(t)
	f.setSize(nil, "t", 3)
	for _, bad := range []struct{ member, value string }{
		{"", "m=http://h:1"}, {"xyz", "m=http://h:1"}, {"FF", "m=http://h:1"}, {"12345678901234567", "m=http://h:1"},
		{"1", ""}, {"1", strings.Repeat("v", maxValue+1)},
	} {
		f.register(ErrInvalid, "t", bad.member, bad.value)
	}
	for i := range maxMembers {
		f.register(nil, "t", fmt.Sprintf("%x", i), "m=http://h:1")
	}
	f.register(ErrFull, "t", "ffff", "m=http://h:1")
}

func TestRegistry_newerCommand(t *testing.T) {
	f := open(t)
	cmd, err := SetSize("t", 3, 1000, 1)
	if err != nil {
		t.Fatal(err)
	}
	newer := protowire.AppendVarint(protowire.AppendTag(nil, 9, protowire.VarintType), 1)
	for name, cmd := range map[string][]byte{
		"field": append(cmd, newer...), "kind": newer, "nothing": nil, "garbage": {0xff},
	} {
		if err := f.r.Apply(cmd); !errors.Is(err, ErrUnknownCommand) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
