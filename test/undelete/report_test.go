package undelete

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// A report is the output of revert -w json.
type report struct {
	exitCode int
	text     string            // for people
	listed   []string          // the verb and key of each write
	skipped  map[string]string // the reason for each key
	warnings map[string]struct{ Keys [][]byte }
}

var (
	restartAdvice = regexp.MustCompile(`(?i)restart kube-controller-manager`)
	applyCommand  = regexp.MustCompile(`To apply this preview, run:\s+conclave --endpoints \S+ revert (.*)`)
)

// revert runs the command, which must get as far as its result.
func (c *cluster) revert(endpoint, args string) *report {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	argv := c.command(endpoint, "--command-timeout 1m -w json revert "+args)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = c.dir
	cmd.Env = testproc.Environ()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()

	r := &report{exitCode: cmd.ProcessState.ExitCode(), text: stderr.String(), skipped: map[string]string{}}
	hasResult := false
	for line := range bytes.Lines(stdout) {
		var fields struct {
			Key             []byte
			Change, Skipped string
			Complete        *bool
			Warnings        map[string]struct{ Keys [][]byte }
		}
		testkit.Must(c.t, json.Unmarshal(line, &fields))

		switch {
		case fields.Complete != nil:
			hasResult = true
			r.warnings = fields.Warnings
		case fields.Skipped != "":
			r.skipped[string(fields.Key)] = fields.Skipped
		default:
			r.listed = append(r.listed, fields.Change+" "+string(fields.Key))
		}
	}

	if !hasResult {
		c.t.Fatalf("revert %s has printed no result: %v\n%s", args, err, r.text)
	}
	return r
}

func (r *report) warns(warning, key string) bool {
	return slices.ContainsFunc(r.warnings[warning].Keys, func(k []byte) bool { return string(k) == key })
}

// harmless has the reasons for which a skipped key leaves the exit code at 0.
var harmless = []string{"controlled", "leased", "lease_expired", "owner_skipped"}

// expectedExitCode returns the exit code that the reasons imply.
func (r *report) expectedExitCode() int {
	for _, reason := range r.skipped {
		if !slices.Contains(harmless, reason) {
			return 1
		}
	}
	return 0
}
