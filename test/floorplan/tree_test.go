package floorplan

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// source is one Go file of the module.
type source struct {
	name  string // slash-separated, from the module's root
	test  bool
	lines []string
	set   *token.FileSet
	ast   *ast.File
}

func (s source) dir() string     { return path.Dir(s.name) }
func (s source) generated() bool { return ast.IsGenerated(s.ast) }

// imports lists the import paths of the file.
func (s source) imports() []string {
	var paths []string
	for _, spec := range s.ast.Imports {
		p, err := strconv.Unquote(spec.Path.Value)
		if err == nil {
			paths = append(paths, p)
		}
	}
	return paths
}

// line formats a position as "file:line".
func (s source) line(pos token.Pos) string {
	return s.name + ":" + strconv.Itoa(s.set.Position(pos).Line)
}

// moduleSources returns every Go file of this module. Callers must not modify the result.
func moduleSources(t *testing.T) []source {
	t.Helper()
	sources, err := readModuleSources()
	if err != nil {
		t.Fatalf("read the module: %v", err)
	}
	return sources
}

// readModuleSources reads the files once for all tests.
var readModuleSources = sync.OnceValues(func() ([]source, error) {
	var sources []source
	root := filepath.Join("..", "..")
	err := filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return skipIgnoredDir(root, name, d.Name())
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}

		rel, err := filepath.Rel(root, name)
		if err != nil {
			return err
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		s, err := parse(filepath.ToSlash(rel), text)
		sources = append(sources, s)
		return err
	})
	if err == nil && len(sources) == 0 {
		err = errors.New("no Go file was found")
	}
	return sources, err
})

// skipIgnoredDir skips what the go command skips: hidden directories, testdata, and
// nested modules.
func skipIgnoredDir(root, name, base string) error {
	if name == root {
		return nil
	}
	if strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") || base == "testdata" {
		return filepath.SkipDir
	}
	if _, err := os.Stat(filepath.Join(name, "go.mod")); err == nil {
		return filepath.SkipDir
	}
	return nil
}

func parse(name string, text []byte) (source, error) {
	set := token.NewFileSet()
	f, err := parser.ParseFile(set, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return source{}, err
	}
	lines := strings.Split(string(text), "\n")
	return source{name: name, test: strings.HasSuffix(name, "_test.go"), lines: lines, set: set, ast: f}, nil
}

// fakeSources builds a small source tree for testing the rules themselves.
func fakeSources(t *testing.T, files map[string]string) []source {
	t.Helper()
	var sources []source
	for name, text := range files {
		s, err := parse(name, []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, s)
	}
	sort.Slice(sources, func(i, j int) bool { return sources[i].name < sources[j].name })
	return sources
}

// covers reports whether a package pattern matches dir. A pattern that ends in /... also matches subdirectories.
func covers(pattern, dir string) bool {
	if top, ok := strings.CutSuffix(pattern, "/..."); ok {
		return dir == top || strings.HasPrefix(dir, top+"/")
	}
	return pattern == dir
}

func anyCovers(patterns []string, dir string) bool {
	for _, pattern := range patterns {
		if pattern == anyPackage || covers(pattern, dir) {
			return true
		}
	}
	return false
}

// isUnder reports whether an import path is library or one of its subpackages.
func isUnder(library, path string) bool {
	return path == library || strings.HasPrefix(path, library+"/")
}

// report fails the test with one message per violation.
func report(t *testing.T, violations []string) {
	t.Helper()
	for _, v := range violations {
		t.Error(v)
	}
}

// expect fails the test unless there is one violation for each wanted text, and it contains that text.
func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("got %d violations, want %d:\n%s", len(got), len(want), strings.Join(got, "\n"))
	}
	for i := range want {
		if !strings.Contains(got[i], want[i]) {
			t.Errorf("violation %q does not contain %q", got[i], want[i])
		}
	}
}
