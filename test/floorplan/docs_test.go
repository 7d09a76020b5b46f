package floorplan

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestPackages_areDocumented(t *testing.T) { report(t, badDocs(house(t))) }

// badDocs lists packages whose doc.go is missing or says too little.
func badDocs(sources []source) []string {
	var dirs []string
	docs, hasCode := map[string]string{}, map[string]bool{}
	for _, s := range sources {
		hasCode[s.dir()] = hasCode[s.dir()] || path.Base(s.name) != "doc.go"
		if !slices.Contains(dirs, s.dir()) {
			dirs = append(dirs, s.dir())
		}
		if path.Base(s.name) == "doc.go" && s.ast.Doc != nil {
			docs[s.dir()] = s.ast.Doc.Text()
		}
	}
	for _, dir := range dirs {
		if area := areaOf(dir); below("internal", area) && !slices.Contains(dirs, area) {
			dirs = append(dirs, area)
		}
	}
	var bad []string
	for _, dir := range dirs {
		doc := docs[dir]
		switch {
		case doc == "":
			bad = append(bad, fmt.Sprintf("%s/doc.go with a package comment is missing: say what the package is for, "+
				"what it must not know, and which goroutines it owns", dir))
		case !strings.HasPrefix(doc, "Package ") && !strings.HasPrefix(doc, "Command ") && !strings.HasPrefix(doc, "Conclave "):
			bad = append(bad, fmt.Sprintf("%s/doc.go: begin the package comment with Package (or Command) and the name", dir))
		case hasCode[dir] && !strings.Contains(strings.ToLower(doc), "goroutine"):
			bad = append(bad, fmt.Sprintf("%s/doc.go: say which goroutines the package owns, or that it owns none", dir))
		}
	}
	return bad
}

func TestBadDocs_found(t *testing.T) {
	expect(t, badDocs(model(t, map[string]string{
		"api/a.go": "package api", "api/doc.go": "// Package api speaks. It owns no goroutine.\npackage api",
		"auth/a.go": "package auth", "auth/doc.go": "package auth",
		"internal/x/y/doc.go": "// Package y is in an area without a doc.go.\npackage y",
		"kv/a.go":             "// Package kv keeps keys. It owns no goroutine.\npackage kv",
		"member/doc.go":       "// Package member asks.\npackage member", "member/a.go": "package member",
		"area/doc.go": "// Package area groups others.\npackage area",
		"web/doc.go":  "// Files. No goroutine.\npackage web",
	})), "auth/doc.go with a package comment is missing", "kv/doc.go with a package comment is missing",
		"member/doc.go: say which goroutines", "web/doc.go: begin the package comment", "internal/x/doc.go with a package comment is missing")
}

func TestPackages_nameTheirFiles(t *testing.T) { report(t, badFileLists(house(t))) }

// filesHeading begins the complete list of files in the documentation of a large package:
// patterns, and behind two spaces what is there.
const filesHeading = "# All files\n"

// badFileLists finds what such a list lacks, and what it has that is not there.
func badFileLists(sources []source) []string {
	files := map[string][]string{}
	for _, s := range sources {
		if !s.test && path.Base(s.name) != "doc.go" {
			files[s.dir()] = append(files[s.dir()], path.Base(s.name))
		}
	}
	var bad []string
	for _, s := range sources {
		if path.Base(s.name) != "doc.go" || s.ast.Doc == nil {
			continue
		}
		_, list, ok := strings.Cut(s.ast.Doc.Text(), filesHeading)
		if !ok {
			continue
		}
		named := map[string]bool{}
		for line := range strings.Lines(list) {
			if !strings.HasPrefix(line, "\t") {
				continue
			}
			patterns, _, _ := strings.Cut(strings.TrimSpace(line), "  ")
			for _, pattern := range strings.Fields(patterns) {
				found := false
				for _, f := range files[s.dir()] {
					if match, _ := path.Match(pattern, f); match {
						found, named[f] = true, true
					}
				}
				if !found {
					bad = append(bad, fmt.Sprintf("%s: the list of files has %s, which is not there", s.name, pattern))
				}
			}
		}
		for _, f := range files[s.dir()] {
			if !named[f] {
				bad = append(bad, fmt.Sprintf("%s: the list of files lacks %s: say what it has", s.name, f))
			}
		}
	}
	return bad
}

func TestBadFileLists_found(t *testing.T) {
	expect(t, badFileLists(model(t, map[string]string{
		"kv/doc.go": "// Package kv keeps keys.\n//\n// # All files\n//\n//\ta.go b*.go  keys\n//\tgone.go    more\npackage kv",
		"kv/a.go":   "package kv", "kv/b1.go": "package kv", "kv/c.go": "package kv", "kv/d_test.go": "package kv",
		"api/doc.go": "// Package api speaks.\npackage api", "api/a.go": "package api",
	})), "kv/doc.go: the list of files has gone.go, which is not there", "kv/doc.go: the list of files lacks c.go")
}
