//go:build interop

package cluster_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// copied is another process's member: the same identity, from a copy of the data
// directory as it is now, on ports of its own.
func (m *member) copied() *member {
	t := m.g.t
	t.Helper()
	c := *m
	c.home = filepath.Join(m.g.dir, m.name+"-copy")
	c.data = filepath.Join(c.home, "data")
	c.peer, c.client = freePort(t, m.addr), freePort(t, m.addr)
	if err := os.CopyFS(c.data, os.DirFS(m.data)); err != nil {
		t.Fatal(err)
	}
	// CopyFS makes files that all may read; keys must not be.
	err := filepath.WalkDir(c.home, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return os.Chmod(path, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.proc = nil
	return &c
}

// Two processes with one identity could vote twice. While the member runs, a
// copy of its data directory ends its start by itself, told where the member is,
// and the member notices nothing. The copy stays rejected after the member
// is dead, until an operator accepts it.
func TestCopied_oneOfTwoRuns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		secure bool
	}{{"plaintext", false}, {"ownCA", true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			g := start(t, 3, c.secure)
			if c.secure {
				g.settle()
			}
			original := g.members[2]
			original.proc.stop() // so that the copy is a whole one
			twin := original.copied()
			original.launch()
			original.serves()
			client := original.dial()

			p := twin.launch()
			for p.running() {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				if _, err := client.Put(ctx, "k", "v"); err != nil {
					t.Errorf("the original: %v", err)
				}
				cancel()
			}
			refusal(t, p, "--data-dir", twin.data, "two processes run under one member id", original.peerURL(), "to make it a separate cluster")

			testkit.Until(t, "the rejection on all members", func() bool {
				return !slices.ContainsFunc(g.members, func(m *member) bool { return !strings.Contains(m.proc.said(), "rejected a process") })
			})
			original.proc.kill()
			for range 20 { // more than the starts that a data directory remembers
				refusal(t, twin.launch(), "the cluster has rejected this directory as a copy", "conclave member accept-copy")
			}
			g.members[0].proc.kill()
			g.members[1].proc.kill()
			refusal(t, twin.launch(), "was rejected as a copy", "too few members respond")
			g.members[0].launch()
			g.members[1].launch()
			g.members[1].serves()
			testkit.UntilNoError(t, time.Minute, "accept-copy", func() error {
				_, err := g.members[0].ctl(conclave, "member", "accept-copy", original.name)
				return err
			})
			twin.launch()
			began := time.Now()
			twin.serves()
			t.Logf("after the kill the copy served within %v", time.Since(began).Round(time.Millisecond))
			refusal(t, original.launch(), "two processes run under one member id")
			twin.serves()
		})
	}
}

// A member that is killed and started again at once is not taken for a copy.
func TestCopied_quickRestarts(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	m := g.members[1]
	var slowest time.Duration
	for range 5 {
		m.proc.kill()
		began := time.Now()
		m.launch()
		m.serves()
		slowest = max(slowest, time.Since(began))
	}
	t.Logf("the slowest of 5 restarts served after %v", slowest.Round(time.Millisecond))
}
