//go:build interop

package cluster_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

// refusalTimeout bounds how long a start that must be refused may take.
const refusalTimeout = 30 * time.Second

// awaitRefusal waits for a start to be refused: exit status not 0, and one line for
// the operator that begins with Error: and has the given parts.
func awaitRefusal(t *testing.T, p *process, parts ...string) {
	t.Helper()
	if code := p.AwaitExit(refusalTimeout); code == 0 || code == -1 {
		t.Errorf("%s exited with %s, want a nonzero exit code", p.Name, p.Cmd.ProcessState)
	}
	var lines []string
	for line := range strings.Lines(p.Output()) {
		if !strings.HasPrefix(line, "{") { // a log line
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	if len(lines) != 1 || !strings.HasPrefix(lines[0], "Error: ") {
		t.Errorf("%s: want one line that begins with Error: besides the log, got %q", p.Name, lines)
	}
	wantContains(t, p.Name, strings.Join(lines, "\n"), parts...)
	t.Logf("%s", strings.Join(lines, "\n"))
}

// wantEmptyDir fails if dir contains anything.
func wantEmptyDir(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Error(err)
	}
	for _, e := range entries {
		t.Errorf("a refused start left %s in %s", e.Name(), dir)
	}
}

// A member whose data directory was lost might vote twice under its ID. It is refused, with instructions for
// rejoining, and the others continue.
func TestWiped_isRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		secure bool
		parts  []string
	}{
		{"plaintext", false, []string{`was already started as "m3" with another data directory`, "start it with that directory", "conclave member readmit m3"}},
		{"ownCA", true, []string{`was already started as "m3" with another data directory`, "start it with that directory", "conclave member readmit m3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := start(t, 3, c.secure)
			if c.secure {
				awaitCertificates(g)
			}
			clients := g.Client(g.Members[0], g.Members[1])

			// Twice: the second refusal must not have been weakened by the first, nor
			// by a restart of the others in between.
			for range 2 {
				wiped := g.Members[2]
				if wiped.Proc.Running() {
					wiped.Proc.Kill()
				}
				if err := os.RemoveAll(wiped.DataDir); err != nil {
					t.Fatal(err)
				}

				awaitRefusal(t, wiped.Launch(), c.parts...)
				wantEmptyDir(t, wiped.DataDir)

				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				if _, err := clients.Put(ctx, "k", "v"); err != nil {
					t.Errorf("the others: %v", err)
				}
				cancel()

				for _, m := range g.Members[:2] {
					m.Proc.Stop()
				}
				for _, m := range g.Members[:2] {
					m.Launch()
				}
				for _, m := range g.Members[:2] {
					m.AwaitReady()
				}
			}
		})
	}
}

// One peer that remembers the member is enough to refuse it.
func TestWiped_oneWitness(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	witness := g.Members[0]
	down := g.Members[1]
	wiped := g.Members[2]
	down.Proc.Stop()
	wiped.Proc.Kill()
	if err := os.RemoveAll(wiped.DataDir); err != nil {
		t.Fatal(err)
	}
	awaitRefusal(t, wiped.Launch(), "another data directory")
	wantEmptyDir(t, wiped.DataDir)
	down.Launch()
	down.AwaitReady()
	witness.AwaitReady()
}
