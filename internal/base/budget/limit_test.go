package budget

import (
	"testing"
	"testing/fstest"
)

func TestSystemLimit(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	host := file("MemTotal:        4096 kB\nMemFree:         1024 kB\n")

	for name, c := range map[string]struct {
		files fstest.MapFS
		want  int64
	}{
		"another system": {fstest.MapFS{}, unlimited},
		"host":           {fstest.MapFS{"proc/meminfo": host}, 4 << 20},
		"container": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("1048576\n"),
		}, 1 << 20},
		"unit in a slice with less": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("1:name=x:/other\n0::/a.slice/b.service\n"),
			"sys/fs/cgroup/a.slice/b.service/memory.max": file("3145728\n"), "sys/fs/cgroup/a.slice/memory.max": file("2097152\n"),
		}, 2 << 20},
		"unit with MemoryHigh": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("0::/b\n"),
			"sys/fs/cgroup/b/memory.max": file("max\n"), "sys/fs/cgroup/b/memory.high": file("1048576\n"),
		}, 1 << 20},
		"version 1, in a container that sees its group as the root": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("4:memory:/docker/1f\n0::/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("1048576\n"),
		}, 1 << 20},
		"version 1, limited by a group out of sight": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("4:memory:/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"),
			"sys/fs/cgroup/memory/memory.stat":           file("cache 12\nhierarchical_memory_limit 2097152\n"),
		}, 2 << 20},
		"no limit": {fstest.MapFS{
			"proc/meminfo": host, "proc/self/cgroup": file("0::/b\n"), "sys/fs/cgroup/b/memory.max": file("max\n"),
		}, 4 << 20},
	} {
		if got := systemLimit(c.files); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestScaled(t *testing.T) {
	for limit, want := range map[int64]int64{64 << 20: 4, 512 << 20: 8, 2 << 30: 32, 4 << 30: 64, unlimited: 64} {
		if got := scaled(64, limit); got != want {
			t.Errorf("with a limit of %d, 64 becomes %d, want %d", limit, got, want)
		}
	}
}
