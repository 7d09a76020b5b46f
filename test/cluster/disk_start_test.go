//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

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
	m := newGroup(t, 1, true).members[0]
	dir := m.mountSmallDisk(256)
	start := func(pages int64) (ready bool) {
		defer os.Remove(leaveFree(t, dir, pages))
		p := m.launch("--audit-log", filepath.Join(dir, "audit.log"))
		testkit.UntilNoError(t, serveTimeout, "the member to be ready or exit", func() error {
			if ready = strings.Contains(p.said(), "ready to serve client requests"); !ready && p.running() {
				return errors.New("it is still starting")
			}
			return nil
		})
		if !ready {
			refusal(t, p, "the disk is full")
		}
		p.kill()
		if t.Failed() || strings.Contains(p.said(), "\ngoroutine ") {
			t.Fatalf("with %d free pages the member panics or reports another error", pages)
		}
		return ready
	}
	for pages := int64(0); !start(pages); pages += 1 + pages/8*(1+pages/16) {
	}
	m.launch()
	m.serves()
	if err := put(t, m.dial(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	m.proc.stop()
	for pages := int64(0); !start(pages); pages += 1 + pages/8*(1+pages/16) {
	}
	m.launch()
	m.serves()
	if resp, err := m.dial().Get(t.Context(), "k"); err != nil || len(resp.Kvs) != 1 {
		t.Errorf("the key after the failed starts: %v, %v", resp, err)
	}
}

// awaitSettledDisk waits until a new member has converted its database and closed the replaced file. Before
// that, a disk that was filled gets free space again.
func awaitSettledDisk(t *testing.T, m *member) {
	t.Helper()
	converts(m)
	dir := fmt.Sprintf("/proc/%d/fd", m.proc.cmd.Process.Pid)
	testkit.UntilNoError(t, serveTimeout, m.name+" to close its deleted files", func() error {
		fds, err := os.ReadDir(dir)
		for _, fd := range fds {
			path, _ := os.Readlink(filepath.Join(dir, fd.Name())) // it may be closed by now
			if strings.HasPrefix(path, m.data) && strings.HasSuffix(path, " (deleted)") {
				return fmt.Errorf("%s is open", path)
			}
		}
		return err
	})
}

// A running member whose disk is full cannot store the term of an election. It exits with one line.
func TestDiskRoot_electionOnAFullDisk(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, false)
	dirs := map[*member]string{}
	for _, m := range g.members {
		dirs[m] = m.mountSmallDisk(256)
	}
	g.launch()
	g.serve()
	leader := g.leader([]*clientv3.Client{g.members[0].dial(), g.members[1].dial(), g.members[2].dial()})
	if leader == nil {
		t.Fatal("no leader")
	}
	for _, m := range g.members {
		if m != leader {
			awaitSettledDisk(t, m)
			leaveFree(t, dirs[m], 0)
		}
	}
	leader.proc.kill()
	leader.launch() // so that the second of them finds a majority for its pre-vote
	for _, m := range g.members {
		if m != leader {
			refusal(t, m.proc, "the disk is full")
		}
	}
}
