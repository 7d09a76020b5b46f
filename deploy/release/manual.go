package main

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const repository = "https://github.com/conclave-kv/conclave"

// manual lists the pages, their pictures, and the examples that they link to. They keep their paths in a release,
// because messages and links use them.
func (s source) manual() (names []string) {
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "docs/*.png", "docs/*.svg"} {
		found, _ := fs.Glob(os.DirFS(s.root), pattern) // fails only for an invalid pattern
		names = append(names, found...)
	}
	for _, dir := range []string{"ansible", "containers", "dns", "firewall", "kubernetes", "monitoring"} {
		_ = fs.WalkDir(os.DirFS(s.root), "deploy/"+dir, func(name string, d fs.DirEntry, err error) error { // the function returns no error
			if err == nil && !d.IsDir() && isExample(name) {
				names = append(names, name)
			}
			return nil
		})
	}
	return names
}

// isExample excludes the secrets and certificates that running an example leaves in its directory.
func isExample(name string) bool {
	switch filepath.Ext(name) {
	case ".yaml", ".json", ".tpl", ".txt", ".nft", ".zone", ".conf", ".local":
		return true
	}
	return false
}

// relativeLink matches a Markdown link to a file. Its groups are the path and the fragment.
var relativeLink = regexp.MustCompile(`\]\(([^():#\s]+)(#[^)\s]*)?\)`)

// readManual returns the files of the manual. Links to files that a release lacks, such as tests, lead to the repository.
func (s source) readManual() (entries []entry, err error) {
	names := s.manual()
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(s.root, name))
		if err != nil {
			return nil, err
		}

		if path.Ext(name) == ".md" {
			text = relativeLink.ReplaceAllFunc(text, func(link []byte) []byte {
				parts := relativeLink.FindStringSubmatch(string(link))
				target := path.Join(path.Dir(name), parts[1])
				if slices.ContainsFunc(names, func(n string) bool { return n == target || strings.HasPrefix(n, target+"/") }) {
					return link
				}
				return []byte("](" + repository + "/blob/main/" + target + parts[2] + ")")
			})
		}

		entries = append(entries, entry{name: name, mode: 0o644, content: text})
	}
	return entries, nil
}
