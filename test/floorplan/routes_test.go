package floorplan

import (
	"fmt"
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// maxSteps is the maximum number of files in a route, which is a guided tour of the code.
const maxSteps = 10

// guides lists the documents that contain routes, and the heading above them.
var guides = map[string]string{"CONTRIBUTING.md": "## Recipes", "docs/contributing/tour.md": "# A tour of the code"}

// A step of a route: the file to open, and what to read in it, up to the colon.
var (
	numbered = regexp.MustCompile(`^\d+\. `)
	step     = regexp.MustCompile("^\\d+\\. `([^`]+)`([^:]*):")
	quoted   = regexp.MustCompile("`([^`]+)`")
)

func TestRoutes_referToExistingCode(t *testing.T) {
	declared := map[string][]string{}
	for _, s := range moduleSources(t) {
		declared[s.name] = declarations(s)
	}
	for name, heading := range guides {
		text, err := os.ReadFile(filepath.Join("..", "..", filepath.FromSlash(name)))
		if err != nil {
			t.Fatal(err)
		}
		report(t, badRoutes(name, string(text), heading, declared))
	}
}

// declarations returns a file's top-level functions, types, constants and variables, and its methods as Type.Method.
func declarations(s source) []string {
	names := []string{}
	for _, decl := range s.ast.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			names = append(names, receiver(d)+d.Name.Name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					names = append(names, spec.Name.Name)
				case *ast.ValueSpec:
					for _, name := range spec.Names {
						names = append(names, name.Name)
					}
				}
			}
		}
	}

	return names
}

// receiver returns "Type." for a method, and "" for a function.
func receiver(d *ast.FuncDecl) string {
	if d.Recv == nil {
		return ""
	}
	t := d.Recv.List[0].Type
	if star, ok := t.(*ast.StarExpr); ok {
		t = star.X
	}
	if generic, ok := t.(*ast.IndexExpr); ok {
		t = generic.X
	}
	if name, ok := t.(*ast.Ident); ok {
		return name.Name + "."
	}
	return ""
}

// badRoutes lists the steps that refer to a missing file or declaration, and the routes that are too
// long or revisit a file. declared has the names in each file.
func badRoutes(doc, text, heading string, declared map[string][]string) []string {
	_, text, found := strings.Cut("\n"+text, "\n"+heading+"\n")
	if !found {
		return []string{fmt.Sprintf("%s: the heading %q is missing", doc, heading)}
	}
	depth, _, _ := strings.Cut(heading, " ")
	text, _, _ = strings.Cut(text, "\n"+depth+" ") // the next heading of the same depth

	var bad, seen []string
	route := ""
	for line := range strings.SplitSeq(text, "\n") {
		if strings.HasPrefix(line, "#") {
			route = strings.TrimLeft(line, "# ")
			seen = nil
		}
		if !numbered.MatchString(line) {
			continue
		}

		parts := step.FindStringSubmatch(line)
		if parts == nil {
			bad = append(bad, fmt.Sprintf("%s, %s: %q: begin the step with its file, the functions to read in it, and a colon", doc, route, line))
			continue
		}

		file := parts[1]
		names, ok := declared[file]
		switch {
		case !ok:
			bad = append(bad, fmt.Sprintf("%s, %s: there is no %s", doc, route, file))
		case slices.Contains(seen, file):
			bad = append(bad, fmt.Sprintf("%s, %s: turns back to %s", doc, route, file))
		case len(seen) == maxSteps:
			bad = append(bad, fmt.Sprintf("%s, %s: has more than %d files", doc, route, maxSteps))
		}
		seen = append(seen, file)

		for _, name := range quoted.FindAllStringSubmatch(parts[2], -1) {
			if ok && !slices.Contains(names, name[1]) {
				bad = append(bad, fmt.Sprintf("%s, %s: %s declares no %s", doc, route, file, name[1]))
			}
		}
	}
	return bad
}

func TestBadRoutes_found(t *testing.T) {
	declared := map[string][]string{}
	for _, s := range fakeSources(t, map[string]string{
		"a.go": "package p\ntype T[X any] struct{}\nfunc (t *T[X]) M() {}\nfunc f() {}\nconst c = 1",
		"b.go": "package p",
	}) {
		declared[s.name] = declarations(s)
	}
	for i := range maxSteps {
		declared[fmt.Sprint("many", i)] = nil
	}

	text := "# Doc\n1. not a step\n## Routes\nText.\n### One\n1. `a.go` `T.M`, `f` and `c`: good\n2. `b.go`: good\n3. `a.go` `g`: bad\n" +
		"### Two\n1. `a.go`: good\n2. `c.go` `f`: bad\n3. Read on: bad\n### Three\n"
	for i := range maxSteps {
		text += fmt.Sprintf("%d. `many%d`: good\n", i+1, i)
	}
	text += "11. `a.go`: bad\n## Other\n1. bad, and not ours\n"

	expect(t, badRoutes("d", text, "## Routes", declared), "One: turns back to a.go", "One: a.go declares no g", "Two: there is no c.go",
		"begin the step with its file", "Three: has more than 10 files")
	expect(t, badRoutes("d", text, "## Routs", declared), `the heading "## Routs" is missing`)
}
