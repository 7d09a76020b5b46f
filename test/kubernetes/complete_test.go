package kubernetes

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"strings"
	"testing"
)

const suitePath = "k8s.io/apiserver/pkg/storage/testing"

// notRun lists the Run functions of the suite that TestStorage does not call, with the reason.
var notRun = map[string]string{
	"RunTestOptionalWatchBookmarksWithCorrectResourceVersion": "it needs the periodic bookmarks of the watch cache; Kubernetes does not run it on the etcd3 store",

	"RunBenchmarkStoreList":       "a benchmark",
	"RunBenchmarkStoreStats":      "a benchmark",
	"RunBenchmarkWriteThroughput": "a benchmark",
}

func TestSuite_complete(t *testing.T) {
	exported := exportedFunctions(t)
	used := usedFunctions(t)
	for name := range exported {
		switch reason := notRun[name]; {
		case !used[name] && reason == "":
			t.Errorf("%s is not run: add it to suite_test.go, or to notRun with a reason", name)
		case used[name] && reason != "":
			t.Errorf("%s is run: remove it from notRun", name)
		}
	}
	for name := range notRun {
		if !exported[name] {
			t.Errorf("%s is not in the suite: remove it from notRun", name)
		}
	}
	t.Logf("%d of the suite's %d Run functions are run", len(used), len(exported))
}

// exportedFunctions returns the names of the suite's Run functions.
func exportedFunctions(t *testing.T) map[string]bool {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-f", `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`, suitePath)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("list the files of %s: %v", suitePath, err)
	}

	names := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		path := strings.TrimSpace(line)
		if path == "" {
			continue
		}
		for _, decl := range parse(t, path).Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Run") {
				names[f.Name.Name] = true
			}
		}
	}
	return names
}

// usedFunctions returns the names of the suite's Run functions that suite_test.go refers to.
func usedFunctions(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	for node := range ast.Preorder(parse(t, "suite_test.go")) {
		selector, ok := node.(*ast.SelectorExpr)
		if !ok || !strings.HasPrefix(selector.Sel.Name, "Run") {
			continue
		}
		if pkg, ok := selector.X.(*ast.Ident); ok && pkg.Name == "suite" {
			names[selector.Sel.Name] = true
		}
	}
	return names
}

func parse(t *testing.T, path string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
