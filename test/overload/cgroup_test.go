package overload_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// hierarchies are the versions of cgroups. On a host that has both, the memory controller belongs to the first.
var hierarchies = []struct {
	entry                      *regexp.Regexp // in /proc/self/cgroup
	mount, limitFile, swapFile string
}{
	{regexp.MustCompile(`(?m)^\d+:memory:(.*)`), "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.swappiness"},
	{regexp.MustCompile(`(?m)^0::(.*)`), "/sys/fs/cgroup", "memory.max", "memory.swap.max"},
}

// newCgroup creates a child of the test's cgroup with memoryLimit, for a process that writes to dataDir, and
// removes it when the test ends. It changes no other cgroup, so with v2 the parent must already delegate memory.
func newCgroup(t *testing.T, dataDir string, memoryLimit int) (string, error) {
	const tmpfsMagic = 0x01021994 // statfs(2)
	var fs syscall.Statfs_t
	if syscall.Statfs(dataDir, &fs) == nil && fs.Type == tmpfsMagic {
		return "", errors.New("files on a tmpfs would count as memory; set DISK_TMPDIR to a directory on a disk")
	}

	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}

	for _, h := range hierarchies {
		match := h.entry.FindSubmatch(own)
		if match == nil {
			continue
		}

		dir, err := os.MkdirTemp(filepath.Join(h.mount, string(match[1])), "conclave-overload-") //nolint:usetesting // it is a cgroup, not a temporary directory
		if err != nil {
			return "", err
		}
		t.Cleanup(func() { testkit.Must(t, testproc.Poll(10*time.Second, func() error { return os.Remove(dir) })) })

		_ = setControl(dir, h.swapFile, 0) // absent without swap accounting
		if err := setControl(dir, h.limitFile, memoryLimit); err != nil {
			return "", err
		}
		return dir, nil
	}

	return "", errors.New("the host has no memory cgroups")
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
