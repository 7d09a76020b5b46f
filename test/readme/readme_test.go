package readme

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// root is the top of the repository, seen from this package.
var root = filepath.Join("..", "..")

// lines are the command lines in the code of a page that start with conclave, each without
// what a shell would do with it.
func lines(t *testing.T, name string) []string {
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
			line = shell.Split(quotedTime.ReplaceAllString(line, "$1 00:00"), 2)[0]
			if strings.HasPrefix(line, "conclave ") {
				found = append(found, strings.TrimSpace(line))
			}
		}
	}
	return found
}

// shell begins what is not the program's: a comment, a pipe, another command, a command to
// run, words left out, or an explanation behind three blanks.
var shell = regexp.MustCompile(`\s#|\||&&|>|\s--(\s|$)|\s\.\.\.|\s{3,}|;|'`)

// quotedTime is a flag with a time of several words.
var quotedTime = regexp.MustCompile(`(--(?:at|since|until|to|restore-to)) '[^']*'`)

// binary is the program, built once for all tests.
var binary string

func TestMain(m *testing.M) {
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	dir, err := os.MkdirTemp("", "conclave-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary = filepath.Join(dir, "conclave")
	cmd := exec.Command("go", "build", "-o", binary, "./cmd/conclave")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
		return 1
	}
	testcluster.SetConfigHome(filepath.Join(dir, "config"))
	return m.Run()
}

// The program accepts every command line in the documentation. The program itself parses each
// line, and --help keeps it from doing anything.
func TestDocs_commandsAndFlagsExist(t *testing.T) {
	checked := 0
	for _, name := range pages(t) {
		if name == "docs/reference/commands.md" { // says what the program says
			continue
		}
		for _, line := range lines(t, name) {
			checked++
			out, err := exec.Command(binary, append(strings.Fields(line)[1:], "--help")...).CombinedOutput()
			if err != nil {
				t.Errorf("%s: %s: %v: %s", name, line, err, out)
			}
		}
	}
	if checked < 50 {
		t.Errorf("only %d command lines were found", checked)
	}
}
