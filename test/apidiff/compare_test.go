package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// typeCheck type-checks the files and returns them as a module. Dependencies must come first. A path with
// a dot belongs to another module.
func typeCheck(t *testing.T, files ...string) module {
	t.Helper()
	m := module{path: "m", packages: map[string]*types.Package{}}
	all := map[string]*types.Package{}
	fset := token.NewFileSet()

	for _, text := range files {
		path, text, _ := strings.Cut(text, ": ")
		f, err := parser.ParseFile(fset, path, "package p; "+text, 0)
		if err != nil {
			t.Fatal(err)
		}

		conf := types.Config{Importer: importerFunc(func(path string) (*types.Package, error) {
			return all[path], nil
		})}
		full := "m/" + path
		if strings.Contains(path, ".") {
			full = path
		}
		p, err := conf.Check(full, fset, []*ast.File{f}, nil)
		if err != nil {
			t.Fatal(err)
		}

		all[full] = p
		if full != path && !strings.HasPrefix(path, "internal/") {
			m.packages[path] = p
		}
	}
	return m
}

type importerFunc func(string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

func TestDifferences_ofOnePackage(t *testing.T) {
	for _, c := range []struct{ name, old, new, want string }{
		{"nothing", `func F(a int) {}; type T struct{ A int; b int }`, `func F(b int) {}; type T struct{ c string; A, B int }; func G() {}`, ""},
		{"removed", `func F() {}; var v int`, ``, "a.F: removed"},
		{"signature", `func F(a int) error { return nil }`, `func F(a string) error { return nil }`, "a.F: was func(int) error, is func(string) error"},
		{"variadic", `func F(a []int) {}`, `func F(a ...int) {}`, "a.F: was func([]int), is func(...int)"},
		{"kind", `var F = 1; func G() {}`, `func F() {}; var G = func() {}`, "a.F: was a var, is a func"},
		{"value", `const A, B = 1, 2`, `const A, B = 1, 3`, "a.B: was 2, is 3"},
		{"field", `type T struct{ A, B, C int }`, `type T struct{ A int; B string }`, "a.T.B: was int, is string\na.T.C: removed"},
		{"promoted field", `type t struct{ A int }; type T struct{ t }`, `type T struct{ A int }`, ""},
		{"field that sank", `type T struct{ A int }`, `type t struct{ A int }; type T struct{ t }`, "a.T.A: is in an embedded struct, where literals do not reach it"},
		{"comparable", `type T struct{ a int }`, `type T struct{ a []int }`, "a.T: was comparable"},
		{"method", `type T int; func (T) F() {}; func (T) G() {}; func (*T) H() {}`, `type T int; func (T) F() {}; func (*T) G() {}`, "a.T.G: needs a pointer\na.T.H: removed"},
		{"interface", `type I interface{ F(); G() }`, `type I interface{ F(); H() }`, "a.I.G: removed\na.I.H: added to an interface"},
		{"closed interface", `type I interface{ f() }`, `type I interface{ f(); H() }`, ""},
		{"unexported result", `type t struct{ A int }; func F() *t { return nil }`, `type u struct{ B int }; func F() *u { return nil }`, "a.t.A: removed"},
		{"generic", `func F[T comparable](T) {}; type L[T any] struct{ A T }`, `func F[T any](T) {}; type L[U any] struct{ A U }`, "a.F: was func[T comparable](T), is func[T any](T)"},
		{"itself", `type T struct{ Next *T; F func(T) }`, `type T struct{ Next *T; F func(*T) }`, "a.T.F: was func(a.T), is func(*a.T)"},
		{"foreign", `import x "x.org/x"; func F(x.A, x.B) {}`, `import x "x.org/x"; func F(x.A, x.A) {}`, "a.F: was func(x.org/x.A, x.org/x.B), is func(x.org/x.A, x.org/x.A)"},
		{"alias", `type T = string; type U string`, `type T string; type U = string`, "a.T: was string, is a.T"},
	} {
		t.Run(c.name, func(t *testing.T) {
			foreign := "x.org/x: type (A int; B int)"
			got := differences(typeCheck(t, foreign, "a: "+c.old), typeCheck(t, foreign, "a: "+c.new))
			if got := strings.Join(got, "\n"); got != c.want {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}

func TestDifferences_ofMoves(t *testing.T) {
	old := []string{"a: type T struct{ A int }; type U int; func F(*T) U { return 0 }; const C U = 1", `b: import a "m/a"; func G(a.T) {}`}
	moved := `a/c: type T struct{ A int }; type V int; const C V = 1`

	for _, c := range []struct {
		name string
		new  []string
		want string
	}{
		{"with aliases", []string{moved, `a: import c "m/a/c"; type (T = c.T; U = c.V); func F(*T) U { return 0 }; const C = c.C`, `b: import c "m/a/c"; func G(c.T) {}`}, ""},
		{"another type", []string{moved, `a: import c "m/a/c"; type T struct{ A int }; type U = c.V; func F(*T) U { return 0 }; const C = c.C`, `b: import c "m/a/c"; func G(c.T) {}`},
			"b.G: was func(a.T), is func(a/c.T)"},
		{"a field lost", []string{`a/c: type T struct{ B int }`, `a: import c "m/a/c"; type T = c.T; type U int; func F(*T) U { return 0 }; const C U = 1`, `b: import c "m/a/c"; func G(c.T) {}`},
			"a.T.A: removed"},
		{"below internal", []string{`internal/c: type T struct{ A int }`, `a: import c "m/internal/c"; type T = c.T; type U int; func F(*T) U { return 0 }; const C U = 1`, `b: import a "m/a"; func G(a.T) {}`}, ""},
		{"a package lost", []string{old[0]}, "b: package removed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := differences(typeCheck(t, old...), typeCheck(t, c.new...))
			if got := strings.Join(got, "\n"); got != c.want {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}

func TestDifferences_newestLevelMayOnlyRise(t *testing.T) {
	old := typeCheck(t, "raftstore/fsm: const NewestLevel = 8")
	if got := differences(old, typeCheck(t, "raftstore/fsm: const NewestLevel = 9")); len(got) > 0 {
		t.Errorf("a higher level is reported: %q", got)
	}
	if got := differences(old, typeCheck(t, "raftstore/fsm: const NewestLevel = 7")); len(got) != 1 {
		t.Errorf("a lower level is reported as %q", got)
	}
}

func TestAllowlist_filter(t *testing.T) {
	broken, stale := allowlist{"a.F: removed", "a.G: removed"}.filter([]string{"a.F: removed", "a.H: removed"})
	if !slices.Equal(broken, []string{"a.H: removed"}) || !slices.Equal(stale, []string{"a.G: removed"}) {
		t.Errorf("broken %q, stale %q", broken, stale)
	}
}
