package readme

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	link           = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading        = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fence          = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	nonAnchorChars = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// pages returns the Markdown files of the repository.
func pages(t *testing.T) []string {
	t.Helper()
	out, err := exec.Command("git", "-C", root, "ls-files", "--cached", "--others", "--exclude-standard", "*.md").Output()
	if err != nil {
		testkit.SkipHost(t, "this is no checkout whose files git can list: %v", err)
	}
	return strings.Fields(string(out))
}

// page reads a Markdown file without its code.
func page(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return fence.ReplaceAllString(string(text), "")
}

// anchors returns the link anchors that code hosting sites generate for a page's headings.
func anchors(text string) []string {
	var out []string
	for _, h := range heading.FindAllStringSubmatch(text, -1) {
		plain := nonAnchorChars.ReplaceAllString(strings.ToLower(h[1]), "")
		out = append(out, strings.ReplaceAll(plain, " ", "-"))
	}
	return out
}

// Every link between pages points to an existing file and, if it has a fragment, to an existing heading.
func TestDocs_linksLeadSomewhere(t *testing.T) {
	checked := 0
	for _, name := range pages(t) {
		from := filepath.Join(root, name)
		for _, found := range link.FindAllStringSubmatch(page(t, from), -1) {
			path, anchor, _ := strings.Cut(found[1], "#")
			if strings.Contains(path, "://") || strings.HasPrefix(path, "mailto:") {
				continue
			}

			checked++
			to := from
			if path != "" {
				to = filepath.Join(filepath.Dir(from), path)
			}

			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s links to %s, which does not exist", name, found[1])
				continue
			}
			if anchor != "" && !slices.Contains(anchors(page(t, to)), anchor) {
				t.Errorf("%s links to %s, which has no such heading", name, found[1])
			}
		}
	}

	if checked < 50 {
		t.Errorf("only %d links were found", checked)
	}
}
