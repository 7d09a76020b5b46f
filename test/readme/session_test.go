package readme

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")
	goBlock      = regexp.MustCompile("(?s)```go\n(.*?)```")
)

// The commands of docs/tutorial.md print what the page shows, and its program reads what they wrote.
func TestTutorial(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(root, "docs", "tutorial.md"))
	if err != nil {
		t.Fatal(err)
	}
	code := goBlock.FindSubmatch(text)
	blocks := consoleBlock.FindAllStringSubmatch(string(text), -1)
	if code == nil || len(blocks) == 0 {
		t.Fatal("docs/tutorial.md has no commands or no program")
	}
	program := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(program, code[1], 0o600); err != nil {
		t.Fatal(err)
	}
	var script, want strings.Builder
	for _, block := range blocks {
		for line := range strings.Lines(block[1]) {
			command, ok := strings.CutPrefix(line, "$ ")
			switch {
			case !ok:
				want.WriteString(line)
			case strings.HasPrefix(command, "conclave watch"): // runs until it is stopped
				fmt.Fprintf(&script, "exec 3< <(exec %s); head -n %d <&3; kill $!\n", command, strings.Count(block[1], "\n")-1)
			default:
				script.WriteString(command)
			}
		}
	}
	script.WriteString(`go run "$0"`)
	want.WriteString("red\n")

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-ec", script.String(), program)
	shell.Dir = root
	shell.WaitDelay = time.Second
	shell.Env = append(testproc.Environ(), "PATH="+filepath.Dir(testproc.Binary(t))+":"+os.Getenv("PATH"), "CONCLAVE_ENDPOINTS="+startMember(t))
	var stderr strings.Builder
	shell.Stderr = &stderr
	if got, err := shell.Output(); err != nil || string(got) != want.String() {
		t.Errorf("error: %v\n%s\ngot:\n%s\nwant:\n%s", err, &stderr, got, &want)
	}
}
