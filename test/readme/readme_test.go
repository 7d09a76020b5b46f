package readme

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// root is the top of the repository, seen from this package.
var root = filepath.Join("..", "..")

// commandLines returns the conclave command lines in a page's code, without shell syntax.
func commandLines(t *testing.T, name string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	parts := strings.Split(strings.ReplaceAll(string(text), "\\\n", " "), "```") // odd ones are code
	for i := 1; i < len(parts); i += 2 {
		for line := range strings.SplitSeq(parts[i], "\n") {
			line = strings.TrimPrefix(strings.TrimSpace(line), "$ ")
			line = argsEndPattern.Split(quotedValue.ReplaceAllString(line, "$1 00:00"), 2)[0]
			if strings.HasPrefix(line, "conclave ") {
				found = append(found, strings.TrimSpace(line))
			}
		}
	}
	return found
}

// argsEndPattern matches where conclave's arguments end: at a comment, a pipe, another command, a command to run,
// an ellipsis, or an explanation after three spaces.
var argsEndPattern = regexp.MustCompile(`\s#|\||&&|>|\s--(\s|$)|\s\.\.\.|\s{3,}|;|'`)

// quotedValue matches a flag whose value has several words, such as a time or a command.
var quotedValue = regexp.MustCompile(`(--(?:at|since|until|to|restore-to|id-token-command|then)) '[^']*'`)

// The program accepts every command line in the documentation. The program itself parses each
// line, and --help keeps it from doing anything.
func TestDocs_commandsAndFlagsExist(t *testing.T) {
	testkit.SkipSlowUnderRace(t, "starts a process for each documented command")
	t.Parallel()

	checked := map[string]bool{}
	for _, name := range pages(t) {
		if name == "docs/reference/commands.md" { // generated from the binary's help
			continue
		}
		for _, line := range commandLines(t, name) {
			if checked[line] {
				continue
			}

			checked[line] = true
			argv := slices.Concat([]string{testproc.Binary(t)}, strings.Fields(line)[1:], []string{"--help"})
			if _, err := testproc.Try("", "", argv...); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}

	if len(checked) < 50 {
		t.Errorf("only %d command lines were found", len(checked))
	}
}
