package sidefaults

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/test/faultdisk"
)

// A log on a share resumes under a running member, although its file was deleted while the share was unmounted.
func TestRule_shareLosesALog(t *testing.T) {
	skipUnlessCellsRun(t)
	programs := newPrograms(t)
	for _, r := range []row{
		{flag: "log-outputs", setUp: logFile, reports: logFails},
		{flag: "audit-log", setUp: auditFile, reports: auditFails},
	} {
		t.Run(r.flag, func(t *testing.T) {
			t.Parallel()
			newCell(t, programs, r, missing).runOnShare()
		})
	}
}

func (c *cell) runOnShare() {
	c.setUp(c)
	mountPoint := filepath.Dir(c.flags[c.flag])
	onServer := filepath.Join(mountPoint+".backing", "tree", "log")
	c.progress = sizeOf(onServer)

	unmount := c.mountShare(mountPoint)
	c.start()
	c.awaitProgress(0)

	unmount()
	c.awaitReport()
	if entries, err := os.ReadDir(mountPoint); err != nil || len(entries) > 0 {
		c.t.Errorf("the bare mount point has %v: %v", entries, err)
	}

	c.must(os.Remove(onServer))
	c.mountShare(mountPoint)
	c.awaitRecovery()
	c.stop()
}

// mountShare mounts a file system whose files are kept in path.backing/tree. unmount makes its open files fail.
func (c *cell) mountShare(path string) (unmount func()) {
	program, err := c.faultfs()
	c.must(err)
	disk, err := faultdisk.Start(program, path+".backing", path)
	c.must(err)
	c.giveToMember(path)

	unmount = sync.OnceFunc(func() { c.must(disk.Close()) })
	c.t.Cleanup(unmount)
	return unmount
}
