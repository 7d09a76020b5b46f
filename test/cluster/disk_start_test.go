//go:build interop

package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// leaveFree fills the disk of dir until only that many pages are free, and returns the file that does it.
func leaveFree(t *testing.T, dir string, pages int64) string {
	t.Helper()
	path := writeFile(t, filepath.Join(dir, "filler"), "")
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		t.Fatal(err)
	}
	if size := (int64(disk.Bavail) - pages) * disk.Bsize; size > 0 {
		if err := syscall.Fallocate(int(f.Fd()), 0, 0, size); err != nil {
			t.Fatal(err)
		}
	}
	return path
}

// A member starts with ever more free space, so that each write of the start fails in turn: first
// without data, then with data. It serves reads or exits with one line, and keeps its data.
func TestDiskRoot_startOnAFullDisk(t *testing.T) {
	t.Parallel()
	m := newGroup(t, 1, true).Members[0]
	dir := mountSmallDisk(m, 256)

	start := func(pages int64) (ready bool) {
		defer os.Remove(leaveFree(t, dir, pages))
		p := m.Launch("--audit-log", filepath.Join(dir, "audit.log"))
		testkit.UntilNoError(t, serveTimeout, "the member to be ready or exit", func() error {
			if ready = strings.Contains(p.Output(), "ready to serve client requests"); !ready && p.Running() {
				return errors.New("it is still starting")
			}
			return nil
		})

		if !ready {
			awaitRefusal(t, p, "the disk is full")
		}
		p.Kill()
		if t.Failed() || strings.Contains(p.Output(), "\ngoroutine ") {
			t.Fatalf("with %d free pages the member panics or reports another error", pages)
		}
		return ready
	}

	// Add free space until a start succeeds: one page at a time at first, then in growing steps.
	for pages := int64(0); !start(pages); pages += 1 + pages/8*(1+pages/16) {
	}
	m.Launch()
	m.AwaitReady()
	if err := put(t, m.Client(), "k", "v"); err != nil {
		t.Fatal(err)
	}

	m.Proc.Stop()
	for pages := int64(0); !start(pages); pages += 1 + pages/8*(1+pages/16) {
	}
	m.Launch()
	m.AwaitReady()
	if resp, err := m.Client().Get(t.Context(), "k"); err != nil || len(resp.Kvs) != 1 {
		t.Errorf("the key after the failed starts: %v, %v", resp, err)
	}
}

// A running member whose disk is full cannot store the term of an election. It exits with one line.
func TestDiskRoot_electionOnAFullDisk(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, false)
	dirs := map[*member]string{}
	for _, m := range g.Members {
		dirs[m] = mountSmallDisk(m, 256)
	}
	g.Launch()
	g.AwaitReady()

	leader := g.AwaitLeader()
	for _, m := range g.Members {
		if m != leader {
			leaveFree(t, dirs[m], 0)
		}
	}

	leader.Proc.Kill()
	leader.Launch() // so that the second of them finds a majority for its pre-vote
	for _, m := range g.Members {
		if m != leader {
			awaitRefusal(t, m.Proc, "the disk is full")
		}
	}
}
