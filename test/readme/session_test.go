package readme

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// readFile returns a file of the repository.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// timestampPattern is a time at the start of a line, in the format for a terminal or for a pipe.
var timestampPattern = regexp.MustCompile(`^\d{4}-\d\d-\d\d[ T][^,]+`)

// outputPattern returns the expression for a line of output on a page, where "..." stands for any lines, or for a part of one.
func outputPattern(line string) string {
	if line == "...\n" {
		return `(?:.*\n)+?`
	}
	if timestamp := timestampPattern.FindString(line); timestamp != "" {
		return `\S+` + regexp.QuoteMeta(line[len(timestamp):])
	}
	return strings.ReplaceAll(regexp.QuoteMeta(line), regexp.QuoteMeta("..."), ".+")
}

// A step is a command on a page.
type step struct {
	who     string // the prompt before the $, such as alice@laptop
	command string
	output  string // an expression for what it prints
	fails   bool
}

var (
	commandBlock     = regexp.MustCompile("(?s)```(sh|console)\n(.*?)```")
	prompt           = regexp.MustCompile(`^(\w+@\w+)?\$ (.*)`)
	errorLinePattern = regexp.MustCompile(`^(Error|denied): `)
)

const anyOutput = `(?s:.*)`

// steps returns the commands of a page. A console block also shows their output; an sh block only has to succeed.
func steps(text string) []step {
	var parsed []step
	for _, block := range commandBlock.FindAllStringSubmatch(strings.ReplaceAll(text, "\\\n", ""), -1) {
		if block[1] == "sh" {
			parsed = append(parsed, step{command: block[2], output: anyOutput})
			continue
		}
		for line := range strings.Lines(block[2]) {
			if match := prompt.FindStringSubmatch(line); match != nil {
				parsed = append(parsed, step{who: match[1], command: match[2]})
				continue
			}
			last := &parsed[len(parsed)-1]
			last.output += outputPattern(line)
			last.fails = last.fails || errorLinePattern.MatchString(line)
		}
	}
	return parsed
}

// terminals run steps in one directory, so that no file has to be sent. Each prompt has its own contexts and variables.
type terminals struct {
	t   *testing.T
	dir string
}

// keepVariables runs the command $1, and keeps its variables in the file $0 for the next one.
const keepVariables = `touch "$0"; source "$0"; set -a; eval "$1"; export -p >"$0"`

func (ts terminals) try(who, command string) (string, error) {
	state := filepath.Join(ts.dir, "terminal-"+who)
	return testproc.Try(ts.dir, "", "env", "PATH="+filepath.Dir(testproc.Binary(ts.t))+":"+os.Getenv("PATH"),
		"XDG_CONFIG_HOME="+state, "bash", "-ec", keepVariables, state+".env", command)
}

// run checks the output and the exit status of each step.
func (ts terminals) run(steps ...step) {
	ts.t.Helper()
	if len(steps) == 0 {
		ts.t.Fatal("there are no commands")
	}
	for _, s := range steps {
		got, err := ts.try(s.who, s.command)
		if failed := err != nil; failed != s.fails {
			ts.t.Fatalf("%s$ %s\nfailed: %t, want %t\n%s", s.who, s.command, failed, s.fails, got)
		}
		if !regexp.MustCompile(`\A` + s.output + `\z`).MatchString(got) {
			ts.t.Errorf("%s$ %s\ngot:\n%s\nwant:\n%s", s.who, s.command, got, s.output)
		}
	}
}

// blockWith returns the first sh block of a page that contains text.
func blockWith(t *testing.T, name, text string) string {
	t.Helper()
	all := testkit.ReadPage(t, root, name).Blocks("sh")
	i := slices.IndexFunc(all, func(block string) bool { return strings.Contains(block, text) })
	if i < 0 {
		t.Fatalf("%s has no block with %q", name, text)
	}
	return all[i]
}

// After the README's first commands, those of docs/tutorial.md print what the page shows.
func TestTutorial(t *testing.T) {
	t.Parallel()
	c := testproc.NewCluster(t, 3)
	c.Secret = filepath.Join(c.Dir, "cluster.secret")
	testproc.Run(t, c.Dir, testproc.Binary(t), "cluster-secret", "new", "--out", c.Secret)
	c.Launch()
	c.AwaitReady()
	// Revisions get times only from the feature level that a new cluster reaches after its start.
	c.Members[0].Retry("checksums active", testproc.Binary(t), "status")

	const connect = "source conclave-dev/env"
	signer := "--data-dir " + c.Members[0].DataDir + " --cluster-secret-file " + c.Secret
	variables := "CONCLAVE_CACERT=ca.pem CONCLAVE_CERT=root.pem CONCLAVE_KEY=root-key.pem CONCLAVE_ENDPOINTS=" + c.Members[0].ClientURL()
	first := strings.Replace(blockWith(t, "README.md", connect), connect, "conclave cert issue root "+signer+"\n"+variables, 1)
	tutorial := steps(readFile(t, "docs/tutorial.md"))
	for i, s := range tutorial {
		switch {
		case strings.HasPrefix(s.command, "conclave watch"): // runs until it is stopped
			tutorial[i].command = fmt.Sprintf("exec 3< <(exec %s); head -n %d <&3; kill $!", s.command, strings.Count(s.output, "\n"))
		case s.command == "conclave status": // a member on a busy machine can lag for a moment
			tutorial[i].command = `until status=$(conclave status); do sleep 0.1; done; echo "$status"`
		}
	}
	ts := terminals{t, t.TempDir()}
	ts.run(step{command: first, output: anyOutput})
	ts.run(tutorial...)
}
