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

// copyMember returns a member with the same identity as m, a copy of its current data directory, and different
// ports.
func copyMember(m *member) *member {
	t := m.Cluster.T
	t.Helper()
	c := *m
	c.Home = filepath.Join(m.Cluster.Dir, m.Name+"-copy")
	c.DataDir = filepath.Join(c.Home, "data")
	c.PeerPort, c.ClientPort = freePort(t), freePort(t)
	if err := os.CopyFS(c.DataDir, os.DirFS(m.DataDir)); err != nil {
		t.Fatal(err)
	}

	// CopyFS creates world-readable files, but keys must be private.
	err := filepath.WalkDir(c.Home, func(path string, d os.DirEntry, err error) error {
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

	c.Proc = nil
	return &c
}

// cloneHostKey returns the flags that put a copy on a host of its own. On the original's host, the membership
// record beside the host key would refuse the copy before it meets the cluster.
func cloneHostKey(m *member) []string {
	if m.Cluster.Secret == "" {
		return nil
	}
	path := filepath.Join(m.Home, "host.key")
	key, err := os.ReadFile(filepath.Join(filepath.Dir(m.Cluster.Secret), "host.key"))
	if err == nil {
		err = os.WriteFile(path, key, 0o600)
	}
	if err != nil {
		m.Cluster.T.Fatal(err)
	}
	return []string{"--host-key-file", path}
}

// Two processes with one identity could vote twice. While the member runs, a process started from a copy of its
// data directory exits with the member's address, and the member is unaffected. The copy stays rejected after the
// member is dead, until an operator accepts it.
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
				awaitCertificates(g)
			}

			original := g.Members[2]
			original.Proc.Stop() // so that the copy is consistent
			twin := copyMember(original)
			ownHost := cloneHostKey(twin)
			original.Launch()
			original.AwaitReady()
			client := original.Client()

			p := twin.Launch(ownHost...)
			for ; p.Running(); time.Sleep(heavyLoadPause) {
				ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
				if _, err := client.Put(ctx, "k", "v"); err != nil {
					t.Errorf("the original: %v", err)
				}
				cancel()
			}
			awaitRefusal(t, p, "--data-dir", twin.DataDir, "two processes run under one member id", original.PeerURL(), "to make it a separate cluster")

			testkit.Until(t, "the rejection on all members", func() bool {
				return !slices.ContainsFunc(g.Members, func(m *member) bool { return !strings.Contains(m.Proc.Output(), "rejected a process") })
			})
			original.Proc.Kill()
			for range 20 { // more than the starts that a data directory remembers
				awaitRefusal(t, twin.Launch(ownHost...), "the cluster has rejected this directory as a copy", "conclave member accept-copy")
			}

			// The copy stays rejected while no other member runs.
			g.Members[0].Proc.Kill()
			g.Members[1].Proc.Kill()
			awaitRefusal(t, twin.Launch(ownHost...), "was rejected as a copy", "too few members respond")

			// Once an operator accepts the copy, it serves, and the original is refused.
			g.Members[0].Launch()
			g.Members[1].Launch()
			g.Members[1].AwaitReady()
			g.Members[0].Retry("", conclave, "member", "accept-copy", original.Name)
			twin.Launch(ownHost...)
			began := time.Now()
			twin.AwaitReady()
			t.Logf("after the kill the copy served within %v", time.Since(began).Round(time.Millisecond))

			awaitRefusal(t, original.Launch(), "two processes run under one member id")
			twin.AwaitReady()
		})
	}
}

// A member that is killed and started again at once is not mistaken for a copy.
func TestCopied_quickRestarts(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	m := g.Members[1]
	var slowest time.Duration
	for range 5 {
		m.Proc.Kill()
		began := time.Now()
		m.Launch()
		m.AwaitReady()
		slowest = max(slowest, time.Since(began))
	}
	t.Logf("the slowest of 5 restarts served after %v", slowest.Round(time.Millisecond))
}
