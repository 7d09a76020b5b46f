package floorplan

import (
	"fmt"
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

func TestFuzzTargets_runMutations(t *testing.T) { report(t, badFuzzTargets(moduleSources(t))) }

// badFuzzTargets lists the fuzz targets that a plain go test would run only on their seeds.
func badFuzzTargets(sources []source) []string {
	var bad []string
	for _, s := range sources {
		for _, d := range s.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !s.test || s.dir() == "internal/testkit/testfuzz" || !strings.HasPrefix(fn.Name.Name, "Fuzz") {
				continue
			}

			found := false
			ast.Inspect(fn, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				found = found || (ok && types.ExprString(call.Fun) == "testfuzz.New")
				return !found
			})
			if !found {
				bad = append(bad, fmt.Sprintf("%s: %s must call testfuzz.New", s.line(fn.Pos()), fn.Name))
			}
		}
	}
	return bad
}

func TestBadFuzzTargets_found(t *testing.T) {
	expect(t, badFuzzTargets(fakeSources(t, map[string]string{
		"kv/a_test.go": "package kv\nfunc FuzzA(f *testing.F) {}\nfunc FuzzB(f *testing.F) { testfuzz.New(f, 1) }",
	})), "kv/a_test.go:2: FuzzA must call")
}
