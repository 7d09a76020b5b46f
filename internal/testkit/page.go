package testkit

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A Page is a Markdown file, or a section of one. Its methods fail the test if they find nothing.
type Page struct {
	Text string

	t    testing.TB
	name string
}

// ReadPage reads the Markdown file whose path has the given elements.
func ReadPage(t testing.TB, path ...string) Page {
	t.Helper()
	name := filepath.Join(path...)
	text, err := os.ReadFile(name)
	Must(t, err)
	return Page{Text: string(text), t: t, name: name}
}

// Section returns the part of the page below a second-level heading.
func (p Page) Section(heading string) Page {
	p.t.Helper()
	_, text, found := strings.Cut(p.Text, "\n## "+heading+"\n")
	if !found {
		p.t.Fatalf("%s has no heading %q", p.name, heading)
	}

	text, _, _ = strings.Cut(text, "\n## ")
	return Page{Text: text, t: p.t, name: p.name + "#" + heading}
}

var fencedBlock = regexp.MustCompile("(?ms)^( *)```(\\w*)(\n.*?)^ *```$")

// Blocks returns the code blocks in a language, or all blocks if language is empty.
// A block in a list loses the list's indentation.
func (p Page) Blocks(language string) []string {
	p.t.Helper()
	var blocks []string
	for _, match := range fencedBlock.FindAllStringSubmatch(p.Text, -1) {
		indent := match[1]
		label := match[2]
		code := match[3]
		if language == "" || language == label {
			code = strings.ReplaceAll(code, "\n"+indent, "\n")
			blocks = append(blocks, code[1:])
		}
	}

	if len(blocks) == 0 {
		p.t.Fatalf("%s has no ```%s block", p.name, language)
	}
	return blocks
}

// BlockWith returns the only code block that contains text.
func (p Page) BlockWith(text string) string {
	p.t.Helper()
	lacksText := func(block string) bool { return !strings.Contains(block, text) }
	found := slices.DeleteFunc(p.Blocks(""), lacksText)
	if len(found) != 1 {
		p.t.Fatalf("%s has %d blocks with %q, want 1", p.name, len(found), text)
	}
	return found[0]
}
