package budget

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// unlimited stands for a limit that the system does not report. It is far from overflowing.
const unlimited = 1 << 50

// ampleLimit is the limit from which Scaled leaves sizes unchanged.
const ampleLimit = 4 << 30

// processLimits returns the memory that the system allows this process, and GOMEMLIMIT. It reads them once,
// because the server may set Go's limit afterwards.
var processLimits = sync.OnceValues(func() (system, configured int64) {
	system = systemLimit(os.DirFS("/"))
	return system, configuredLimit(debug.SetMemoryLimit(-1), system)
})

// MinConfigured is the lowest GOMEMLIMIT that counts. No server runs with less. Such a value has lost its unit,
// as that of a Kubernetes resourceFieldRef with a divisor does.
const MinConfigured = 16 << 20

// configuredLimit returns the limit that a value of GOMEMLIMIT adds to that of the system.
func configuredLimit(value, system int64) int64 {
	const largestPage = 64 << 10 // the kernel rounds a limit down to pages

	// A copy of the container's limit would be out of date after a resize.
	copied := value >= system && value-system < largestPage
	if copied || value < MinConfigured {
		return unlimited
	}
	return value
}

// FollowSystem reads the system's limit again, and reports whether Limit has changed. root is the root directory.
func (b *Budget) FollowSystem(root fs.FS) bool {
	files := &checkedFS{FS: root}
	system := systemLimit(files)
	if files.failed || system == unlimited || system == b.system.Load() {
		return false
	}

	before := b.Limit()
	_, configured := processLimits()
	b.resize(system, configured)
	return b.Limit() != before
}

// checkedFS notes temporary failures, such as a lack of descriptors. They must not look like a lifted limit.
type checkedFS struct {
	fs.FS
	failed bool
}

func (c *checkedFS) ReadFile(name string) ([]byte, error) {
	text, err := fs.ReadFile(c.FS, name)
	permanent := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	if err != nil && !permanent {
		c.failed = true
	}
	return text, err
}

// Scaled returns the size of one of the server's own queues or caches, given its size in a process with ample
// memory. Below a limit of 4 GiB the size shrinks in proportion, down to a sixteenth. It uses the limit at the start.
func Scaled(ample int64) int64 {
	system, configured := processLimits()
	return scaled(ample, min(system, configured))
}

func scaled(ample, limit int64) int64 {
	const steps = 16
	return ample * min(max(limit/(ampleLimit/steps), 1), steps) / steps
}

// systemLimit returns how much memory this process may use, in bytes: that of the host, or less if
// a control group allows less. root is the root directory.
func systemLimit(root fs.FS) int64 {
	limit := cmp.Or(numberAfter(root, "proc/meminfo", "MemTotal:")<<10, unlimited)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		// cgroups(7): a line is "hierarchy:controllers:path", and version 2 lists no controllers.
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		// A group above may allow less. A container may also see its own group as the root of the hierarchy.
		for _, dir := range withParents(group) {
			limit = min(limit, groupLimit(root, controllers, dir))
		}
	}
	return limit
}

// groupLimit returns the memory limit of one control group.
func groupLimit(root fs.FS, controllers, group string) int64 {
	switch {
	case controllers == "":
		dir := path.Join("sys/fs/cgroup", group)
		// Above memory.high (systemd's MemoryHigh), the kernel slows a process down until it is of no use.
		return min(limitIn(root, dir+"/memory.max", ""), limitIn(root, dir+"/memory.high", ""))
	case slices.Contains(strings.Split(controllers, ","), "memory"):
		dir := path.Join("sys/fs/cgroup/memory", group)
		inherited := limitIn(root, dir+"/memory.stat", "hierarchical_memory_limit ")
		return min(limitIn(root, dir+"/memory.limit_in_bytes", ""), inherited)
	}
	return unlimited
}

// withParents returns a path and all directories above it.
func withParents(dir string) []string {
	dir = path.Join("/", dir)
	if dir == "/" {
		return []string{dir}
	}
	return append(withParents(path.Dir(dir)), dir)
}

func limitIn(root fs.FS, file, label string) int64 {
	return cmp.Or(numberAfter(root, file, label), unlimited)
}

// numberAfter returns the number on the first line of a file that begins with label, or 0 if there is none.
func numberAfter(root fs.FS, file, label string) int64 {
	text, _ := fs.ReadFile(root, file)
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, label); found {
			digits, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			n, _ := strconv.ParseInt(digits, 10, 64)
			return n
		}
	}
	return 0
}
