package floorplan

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestPackages_areDocumented(t *testing.T) { report(t, badDocs(moduleSources(t))) }

// badDocs lists packages whose doc.go is missing or says too little.
func badDocs(sources []source) []string {
	var dirs []string
	docs := map[string]string{}
	hasCode := map[string]bool{}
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
		if area := areaOf(dir); isUnder("internal", area) && !slices.Contains(dirs, area) {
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
	expect(t, badDocs(fakeSources(t, map[string]string{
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

func TestPackages_nameTheirFiles(t *testing.T) { report(t, badFileLists(moduleSources(t))) }

// badFileLists finds the names in the "Files" section of a doc.go that match no file of its package.
func badFileLists(sources []source) (bad []string) {
	for _, doc := range sources {
		if path.Base(doc.name) != "doc.go" {
			continue
		}
		_, list, _ := strings.Cut(doc.ast.Doc.Text(), "# Files\n")
		list, _, _ = strings.Cut(list, "\n# ")
		for _, word := range strings.Fields(list) {
			pattern := strings.Trim(word, "(),.:;")
			matches := func(s source) bool { ok, _ := path.Match(path.Join(doc.dir(), pattern), s.name); return ok }
			if strings.HasSuffix(pattern, ".go") && !strings.Contains(pattern, "/") && !slices.ContainsFunc(sources, matches) {
				bad = append(bad, fmt.Sprintf("%s lists %s, which does not exist", doc.name, pattern))
			}
		}
	}
	return bad
}

func TestBadFileLists_found(t *testing.T) {
	expect(t, badFileLists(fakeSources(t, map[string]string{
		"kv/doc.go": "// Package kv keeps keys.\n//\n// # Files\n//\n//\ta.go, b*.go  keys\n//\tgone.go    more\npackage kv",
		"kv/a.go":   "package kv", "kv/b1.go": "package kv", "api/gone.go": "package api",
	})), "kv/doc.go lists gone.go, which does not exist")
}
