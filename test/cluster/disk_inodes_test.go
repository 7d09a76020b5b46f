//go:build interop

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// leaveInodes creates files in dir until only that many inodes are free.
func leaveInodes(t *testing.T, dir string, free uint64) {
	t.Helper()
	inodes, err := durable.InodesOf(dir)
	if err != nil {
		t.Fatal(err)
	}
	for n := inodes.Free; n > free; n-- {
		writeFile(t, filepath.Join(dir, fmt.Sprint(free, "-", n)), "")
	}
}

// Another program uses up the inodes of a member's disk. That is reported in advance, and refuses no write.
func TestDiskRoot_inodesRunOut(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, false)
	m := g.Members[0]
	disk := mountSmallDisk(m, 8192)
	if err := syscall.Mount("", disk, "", syscall.MS_REMOUNT, "nr_inodes=1000"); err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(disk, "other")
	if err := os.Mkdir(other, 0o700); err != nil {
		t.Fatal(err)
	}
	g.Launch()
	g.AwaitReady()

	leaveInodes(t, other, 80)
	m.Retry("of 1000 inodes free", conclave, "status")
	metrics := testproc.Run(t, g.Dir, "curl", "-sf", m.ClientURL()+"/metrics")
	wantContains(t, "the metrics", metrics, `conclave_disk_inodes{dir="data-dir"} 1000`, `conclave_disk_free_inodes{dir="data-dir"}`)

	leaveInodes(t, other, 5)
	var status string
	testkit.Until(t, "status to fail", func() bool {
		var err error
		status, err = m.Ctl(conclave, "status", "-w", "json")
		return err != nil
	})
	wantContains(t, "status", status, "inodes-exhausted", `"failures_tolerated":0`)
	m.Run(conclave, "put", "k", "v")
	awaitDoctorOutput(t, m.Home, append([]string{conclave, "doctor"}, m.Flags()...), "failed free-space", "inodes free")

	if err := os.RemoveAll(other); err != nil {
		t.Fatal(err)
	}
	m.Retry("Healthy", conclave, "status")
}
