package testproc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"
)

// hierarchies are the versions of cgroups. On a host that has both, the memory controller belongs to the first.
var hierarchies = []struct {
	entry                      *regexp.Regexp // in /proc/self/cgroup
	mount, limitFile, swapFile string
}{
	{regexp.MustCompile(`(?m)^\d+:memory:(.*)`), "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.swappiness"},
	{regexp.MustCompile(`(?m)^0::(.*)`), "/sys/fs/cgroup", "memory.max", "memory.swap.max"},
}

// A Cgroup limits the memory of the processes in it, including their page cache.
type Cgroup struct{ Dir string }

// NewCgroup creates a child of this process's cgroup with memoryLimit, for processes that write to dataDir. It changes
// no other cgroup, so with v2 the parent must already delegate memory. The caller must remove it.
func NewCgroup(dataDir string, memoryLimit int) (*Cgroup, error) {
	const tmpfsMagic = 0x01021994 // statfs(2)
	var fs syscall.Statfs_t
	if syscall.Statfs(dataDir, &fs) == nil && fs.Type == tmpfsMagic {
		return nil, errors.New("files on a tmpfs would count as memory; use a directory on a disk, for tests with DISK_TMPDIR")
	}

	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}

	for _, h := range hierarchies {
		match := h.entry.FindSubmatch(own)
		if match == nil {
			continue
		}

		dir, err := os.MkdirTemp(filepath.Join(h.mount, string(match[1])), "conclave-test-")
		if err != nil {
			return nil, err
		}

		_ = setControl(dir, h.swapFile, 0) // absent without swap accounting
		if err := setControl(dir, h.limitFile, memoryLimit); err != nil {
			return nil, errors.Join(err, os.Remove(dir))
		}
		return &Cgroup{Dir: dir}, nil
	}

	return nil, errors.New("the host has no memory cgroups")
}

// Wrap returns a command line that enters the cgroup and then runs argv, which may read its limit only at its start.
func (c *Cgroup) Wrap(argv []string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && unset GOMEMLIMIT && exec "$@"`, c.Dir}, argv...)
}

// Remove removes the cgroup, whose processes must have exited.
func (c *Cgroup) Remove() error {
	return Poll(10*time.Second, func() error { return os.Remove(c.Dir) })
}

func setControl(cgroup, name string, value int) error {
	file, err := os.OpenFile(filepath.Join(cgroup, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = fmt.Fprint(file, value)
	return err
}
