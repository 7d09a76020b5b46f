package readme

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// blocks returns the code of a page that is in a language.
func blocks(t *testing.T, name, language string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		found = append(found, block[1])
	}
	if len(found) == 0 {
		t.Fatalf("%s has no %s block", name, language)
	}
	return found
}

// shownTime is a time as a terminal shows it. A pipe gets another format.
var shownTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d [^,]+`)

// outputPattern returns the expression for a line of output on a page, where "..." stands for any lines.
func outputPattern(line string) string {
	if line == "...\n" {
		return `(?:.*\n)+?`
	}
	if at := shownTime.FindString(line); at != "" {
		return `\S+` + regexp.QuoteMeta(line[len(at):])
	}
	return regexp.QuoteMeta(line)
}

// After the README's first commands, those of docs/tutorial.md print what the page shows.
func TestTutorial(t *testing.T) {
	t.Parallel()
	var script, want strings.Builder
	readme := blocks(t, "README.md", "sh")
	first := slices.IndexFunc(readme, func(block string) bool { return strings.HasPrefix(block, "source conclave-dev/env\n") })
	if first < 0 {
		t.Fatal("README.md has no commands for the cluster of conclave dev")
	}
	_, commands, _ := strings.Cut(readme[first], "\n")
	fmt.Fprintf(&script, "{\n%s} >/dev/null\n", commands)
	for _, block := range blocks(t, "docs/tutorial.md", "console") {
		for line := range strings.Lines(block) {
			command, ok := strings.CutPrefix(line, "$ ")
			switch {
			case !ok:
				want.WriteString(outputPattern(line))
				continue
			case strings.HasPrefix(command, "conclave watch"): // runs until it is stopped
				command = fmt.Sprintf("exec 3< <(exec %s); head -n %d <&3; kill $!\n", command, strings.Count(block, "\n")-1)
			case command == "conclave status\n": // a member on a busy machine can lag for a moment
				command = "until status=$(conclave status); do sleep 0.1; done; echo \"$status\"\n"
			}
			marker := fmt.Sprint("command-", script.Len()) // keeps "..." from matching the output of another command
			script.WriteString("echo " + marker + "\n" + command)
			want.WriteString(marker + "\n")
		}
	}

	c := testproc.NewCluster(t, 3)
	c.Launch("--cluster-secret-file=")
	c.AwaitReady()
	// Revisions get times only from the feature level that a new cluster reaches after its start.
	c.Members[0].Retry("checksums active", testproc.Binary(t), "status")
	got := testproc.Run(t, t.TempDir(), "env", "PATH="+filepath.Dir(testproc.Binary(t))+":"+os.Getenv("PATH"),
		"CONCLAVE_ENDPOINTS="+c.Members[0].ClientURL(), "bash", "-ec", script.String())
	if !regexp.MustCompile(`\A` + want.String() + `\z`).MatchString(got) {
		t.Errorf("got:\n%s\nwant:\n%s", got, &want)
	}
}
