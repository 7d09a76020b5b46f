package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// awaitStatus runs conclave status on a terminal of 80 columns until it has the exit code and all
// the texts, and returns its output.
func awaitStatus(t *testing.T, flags string, code int, texts ...string) string {
	t.Helper()
	var out bytes.Buffer
	testkit.UntilNoError(t, time.Minute, "status "+flags, func() error {
		out.Reset()
		got := run(strings.Fields("status "+flags), cmdline.Streams{In: strings.NewReader(""), Out: term.NewScreen(&out, 80, false), Err: &out})
		for _, text := range texts {
			if got != code || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), text) {
				return fmt.Errorf("want exit code %d and %q, got %d:\n%s", code, text, got, &out)
			}
		}
		return nil
	})

	for line := range strings.Lines(out.String()) {
		if len(line) > 81 && line[0] != '{' { // 80 columns and the newline; JSON is not wrapped
			t.Errorf("wider than the terminal: %s", line)
		}
	}
	return out.String()
}

func mustRun(t *testing.T, flags string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		var out bytes.Buffer
		if code := run(strings.Fields(flags+" --command-timeout 1m "+line), cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out}); code != 0 {
			t.Fatalf("%s: exit code %d: %s", line, code, &out)
		}
	}
}

func TestStatus_fromHealthyToDown(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{})
	first, last := c.Members[0], c.Members[2]
	endpointFlag := "--endpoints " + first.ClientURL
	mustRun(t, endpointFlag, "put a b")
	awaitStatus(t, endpointFlag, 0, "Healthy: 3 of 3 members, tolerates 1 failure", "leader healthy", "Keys: 1", "Alarms: none")

	var status struct {
		Health  string
		Reasons []any
		Members []struct{ Lag *int }
	}
	out := awaitStatus(t, endpointFlag+" -w json", 0, `"failures_tolerated":1`)
	if err := json.Unmarshal([]byte(out), &status); err != nil || status.Health != "healthy" || status.Reasons == nil || len(status.Members) != 3 || status.Members[0].Lag == nil {
		t.Errorf("%v: %s", err, out)
	}

	// The member at the endpoint has no quorum, but the cluster has.
	c.Isolate(2)
	awaitStatus(t, "--endpoints "+last.ClientURL, 1, "Degraded: 2 of 3 members, tolerates no failures", last.Name+" is unreachable")

	last.Stop()
	c.Members[1].Stop()
	awaitStatus(t, endpointFlag, 2, "Unavailable: writes fail, no quorum (1 of 3 voters, 2 required)")

	first.Stop()
	awaitStatus(t, endpointFlag, 3, "Unknown: no member reported its status", "connection refused")

	first.Launch()
	awaitStatus(t, endpointFlag+" --command-timeout 300ms", 2, "no quorum", first.Name+" is not serving clients yet")
}

func TestStatus_withAuthentication(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 2, testcluster.Options{})
	endpointFlag := "--endpoints " + c.Members[0].ClientURL
	mustRun(t, endpointFlag, "user add root:r", "user grant-role root root", "user add bob:b", "auth enable")
	awaitStatus(t, endpointFlag, 3, "Unknown:", "hidden, because authentication is enabled")
	awaitStatus(t, endpointFlag+" --user bob:b", 0, "Healthy: 2 of 2 members")
	c.Members[1].Stop()
	awaitStatus(t, endpointFlag+" --user bob:b --dial-timeout 300ms", 2, "Unavailable: writes fail, no leader", "--cert")
}

func TestNames_cannotForgeLines(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	endpointFlag := "--endpoints=" + testcluster.Start(t, 1, testcluster.Options{}).Members[0].ClientURL
	for _, line := range []string{
		"user add @ --no-password", "role add @", "user grant-role @ @", "role grant-permission @ read @ --dry-run",
		"role grant-permission @ read @", "role grant-right @ backup", "user get @", "user get @ --detail", "role get @", "user list",
		"auth explain get @ --user @", "auth explain backup --user @", "auth explain issue client @ --user @", "auth enable --dry-run",
		"auth who-can read @", "auth who-can backup", "auth who-can issue client @", "auth export",
		"role revoke-permission @ @", "user revoke-role @ @", "role delete @", "user delete @",
	} {
		var out bytes.Buffer
		screen := term.NewScreen(&out, 80, false)
		run(strings.Split(endpointFlag+" "+strings.ReplaceAll(line, "@", "a\nforged"), " "), cmdline.Streams{In: strings.NewReader(""), Out: screen, Err: screen})
		if got := out.String(); strings.Contains(got, "\nforged") || !strings.Contains(got, `a\nforged`) {
			t.Errorf("%s printed:\n%s", line, got)
		}
	}
}

// limitedLines accepts a number of writes, and then fails like a closed pipe.
type limitedLines struct {
	lines []string
	limit int
}

func (w *limitedLines) Write(b []byte) (int, error) {
	if len(w.lines) == w.limit {
		return 0, io.ErrClosedPipe
	}
	w.lines = append(w.lines, string(b))
	return len(b), nil
}

func TestStatus_watchContinuesWhileTheClusterIsDown(t *testing.T) {
	t.Parallel()
	out := &limitedLines{limit: 3}
	args := strings.Fields("status --watch --interval 1ms -w json --endpoints 127.0.0.1:" + testkit.Ports(t, 1)[0])
	run(args, cmdline.Streams{In: strings.NewReader(""), Out: out, Err: io.Discard})
	if got := strings.Join(out.lines, ""); strings.Count(got, `{"health":"unknown"`) != 3 || strings.Count(got, "\n") != 3 {
		t.Errorf("want three objects, one per line: %s", got)
	}
}
