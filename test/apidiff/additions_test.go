package main

import (
	"strings"
	"testing"
)

func TestAdditions(t *testing.T) {
	old := []string{
		`internal/c: type C struct{ A int }`,
		`a: type T struct{ A int }; type I interface{ f() }; func F() {}`,
		`daemon: import c "m/internal/c"; type Config = c.C`,
		`embed: func Start() {}`,
	}
	for _, c := range []struct {
		name  string
		index int // of the file that changes
		file  string
		want  string
	}{
		{"nothing exported", 1, `a: type T struct{ A, b int }; type I interface{ f() }; func F() {}; func g() {}`, ""},
		{"names", 1, `a: type T struct{ A int }; type I interface{ f() }; func F() {}; const C = 1; var V int`, "a.C: added\na.V: added"},
		{"members", 1, `a: type T struct{ A, B int }; func (*T) M() {}; type I interface{ f(); G() }; func F() {}`, "a.I.G: added\na.T.B: added\na.T.M: added"},
		{"a type counts once", 1, `a: type T struct{ A int }; type I interface{ f() }; func F() {}; type U struct{ A int }`, "a.U: added"},
		{"a setting", 0, `internal/c: type C struct{ A, B int }; func F() {}`, ""},
		{"beside the settings", 2, `daemon: import c "m/internal/c"; type Config = c.C; func Run() {}`, "daemon.Run: added"},
		{"embed", 3, `embed: func Start() {}; func Stop() {}`, ""},
		{"a package counts once", 4, `b: func F() {}`, "b: added"},
	} {
		files := append([]string(nil), old...)
		if c.index == len(files) {
			files = append(files, "")
		}
		files[c.index] = c.file

		if got := strings.Join(additions(typeCheck(t, old...), typeCheck(t, files...)), "\n"); got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
}
