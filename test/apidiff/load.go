package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"strings"
)

// load compiles the packages of the module in dir that others can import, with
// flags for the compiler.
func load(dir string, flags ...string) (module, error) {
	path, err := output(dir, "list", "-m")
	if err != nil {
		return module{}, err
	}

	all, err := output(dir, "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
	if err != nil {
		return module{}, err
	}
	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, flags...)
	for _, p := range strings.Fields(all) {
		if !strings.Contains(p+"/", "/internal/") {
			args = append(args, p)
		}
	}

	compiled, err := output(dir, args...)
	if err != nil {
		return module{}, err
	}

	files := map[string]string{}
	for line := range strings.Lines(compiled) {
		p, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[p] = file
	}
	return read(path, files)
}

// read reads the export data in files, by the paths of their packages.
func read(path string, files map[string]string) (module, error) {
	m := module{path: path, packages: map[string]*types.Package{}}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(p string) (io.ReadCloser, error) { return os.Open(files[p]) })
	for p := range files {
		types, err := imports.Import(p)
		if err != nil {
			return module{}, fmt.Errorf("package %s: %w", p, err)
		}
		m.packages[m.relativePath(p)] = types
	}
	return m, nil
}
