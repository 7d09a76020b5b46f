//go:build interop

package fsm

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// victimFile and victimPoint tell a process of this test which file to use, and where to kill
// itself.
const (
	victimFile  = "CONCLAVE_TEST_VICTIM_FILE"
	victimPoint = "CONCLAVE_TEST_VICTIM_POINT"
)

// newFragmentedMachine makes a state file that is mostly free.
func newFragmentedMachine(t *testing.T, path string) *Machine {
	t.Helper()
	m := openMachine(t, path)
	m.defrag.bytes = 8 * largeValueSize // more than is added beside a step
	putLargeValues(t, m, "k", 1, 100)
	commit(t, m)
	compact(t, m)
	return m
}

// TestDefragment_victim is the process whose host loses its power. It defragments, with changes
// in between, and kills itself at a point. Before that it prints the point and the index that it
// considered durable.
func TestDefragment_victim(t *testing.T) {
	path := os.Getenv(victimFile)
	if path == "" {
		testkit.SkipManual(t, "the child process of TestDefragment_powerCutAnywhere")
	}
	killAt, err := strconv.Atoi(os.Getenv(victimPoint))
	if err != nil {
		t.Fatal(err)
	}

	m := newFragmentedMachine(t, path)
	if err := durable.SyncDir(filepath.Dir(path)); err != nil {
		t.Fatal(err)
	}

	point := 0
	m.afterStep = func(step string) {
		if point++; point < killAt {
			return
		}
		index, _ := m.Synced().Position()
		fmt.Printf("\nvictim: %d %s\n", index, step)
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // wait for the signal
	}

	mustDefragment(t, m, func() {
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+3)
		commit(t, m)
		putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+1) // applied, and not committed
	})

	putLargeValues(t, m, "k", m.Applied()+1, m.Applied()+1)
	commit(t, m)
	m.reportStep("commit to the new file")
	fmt.Printf("\nvictim: 0 the end\n")
}

// victimOutput is the format of the line that a victim prints.
var victimOutput = regexp.MustCompile(`(?m)^victim: (\d+) (.+)$`)

// runVictim runs a victim until it kills itself at a point, and returns the index that it considered
// durable there. The returned point is empty if the victim ran to its end.
func runVictim(t *testing.T, path string, killAt int) (synced uint64, point string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(t.Context(), self, "-test.run=^TestDefragment_victim$")
	cmd.Env = append(os.Environ(), victimFile+"="+path, fmt.Sprintf("%s=%d", victimPoint, killAt))
	out, err := cmd.CombinedOutput()
	match := victimOutput.FindSubmatch(out)
	if match == nil {
		t.Fatalf("the victim of point %d: %v\n%s", killAt, err, out)
	}
	if point = string(match[2]); point == "the end" && err == nil {
		return 0, ""
	}

	var exit *exec.ExitError
	killed := errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
	if !killed {
		t.Fatalf("the victim of point %d: %v\n%s", killAt, err, out)
	}

	if synced, err = strconv.ParseUint(string(match[1]), 10, 64); err != nil {
		t.Fatal(err)
	}
	return synced, point
}

// A power cut may come anywhere in a defragmentation, also right after the new file replaced the
// old one. It leaves a complete file with everything that was considered durable, because the
// log may have been truncated up to there.
func TestDefragment_powerCutAnywhere(t *testing.T) {
	if err := faultdisk.Available(); err != nil {
		testkit.SkipHost(t, "cannot mount a faulty disk: %v", err)
	}
	binary, err := faultdisk.Build(t.Context(), filepath.Join("..", ".."), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	for name, options := range map[string][]string{"namesInOrder": {"-forget"}, "strictNames": {"-forget", "-strict-names"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			disk, err := faultdisk.Start(binary, filepath.Join(dir, "backing"), filepath.Join(dir, "disk"), options...)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := disk.Close(); err != nil {
					t.Error(err)
				}
			})

			points := map[string]int{}
			// Cut the power at each point in turn, until the child process runs to its end.
			for at := 1; ; at++ {
				point := cutPower(t, disk, at)
				if point == "" {
					break
				}
				points[point]++
			}
			if points["switched"] != 1 || points["commit to the new file"] != 1 || points["new file renamed"] != 1 || points["new file complete"] != 1 || points["step synced"] < 2 {
				t.Errorf("the power was cut at %v", points)
			}
		})
	}
}

// cutPower cuts the power at a point several times. First the disk loses all writes that were
// not synced, then some of them.
func cutPower(t *testing.T, disk *faultdisk.Disk, killAt int) (point string) {
	t.Helper()
	for i, lost := range []any{"all", 1, 2, 3} {
		path := filepath.Join(disk.Path, fmt.Sprintf("%d-%d", killAt, i), "db")
		if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}

		var synced uint64
		if synced, point = runVictim(t, path, killAt); point == "" {
			return ""
		}
		if _, err := disk.Do("crash", lost); err != nil {
			t.Fatal(err)
		}

		m, err := Open(Options{Path: path, Quota: 64 << 20})
		for deadline := time.Now().Add(time.Minute); errors.Is(err, ErrInUse) && time.Now().Before(deadline); {
			// The kernel tells the disk a moment after the end of a process that its locks are gone.
			m, err = Open(Options{Path: path, Quota: 64 << 20})
		}
		if err != nil {
			t.Errorf("cut at %d, %s, lost %v: %v", killAt, point, lost, err)
			continue
		}

		if err := checkRecovered(t, m, synced); err != nil {
			t.Errorf("cut at %d, %s, lost %v: %v", killAt, point, lost, err)
		}
		closeMachine(t, m)
	}
	return point
}

// checkRecovered returns what is wrong with a state file after a crash: it lacks synced changes, or
// replaying the log from there does not lead to the same state.
func checkRecovered(t *testing.T, m *Machine, synced uint64) error {
	t.Helper()
	index, _ := m.Synced().Position()
	if index < synced {
		return fmt.Errorf("it is at index %d, and %d was synced", index, synced)
	}

	reference := newFragmentedMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, reference)
	last := synced + 10
	putLargeValues(t, reference, "k", reference.Applied()+1, last)
	putLargeValues(t, m, "k", index+1, last)
	if got, want := hashOf(t, m), hashOf(t, reference); got != want {
		return fmt.Errorf("it has\n%s, want\n%s", got, want)
	}

	mustDefragment(t, m, func() {})
	assertConsistent(t, m)
	return nil
}
