package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

// crashRecorder copies a member's directory after every step that changes it.
type crashRecorder struct {
	t    *testing.T
	from string

	mu         sync.Mutex
	points     []crashPoint
	recording  bool   // recording
	commitStep string // the step after which the install has to be finished
	committed  bool
}

type crashPoint struct {
	name      string
	dir       string
	committed bool // that step is done
}

// capture records a crash point: it copies the directory as it is after the named step.
func (c *crashRecorder) capture(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.recording {
		return
	}
	c.committed = c.committed || name == c.commitStep
	p := crashPoint{fmt.Sprintf("%02d after %s", len(c.points), name), c.t.TempDir(), c.committed}
	copyTree(c.t, c.from, p.dir)
	c.points = append(c.points, p)
}

func (c *crashRecorder) setRecording(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recording = on
}

// tracedLog opens a log that reports its changes, in small segments.
func tracedLog(t *testing.T, dir string, at func(string)) *wal.Log {
	t.Helper()
	s, err := wal.Open(dir, wal.Options{SegmentBytes: 64 << 10, Step: at})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// newCrashFixture returns a member whose directory is copied at each crash point.
func newCrashFixture(t *testing.T, change ...func(*Config)) (*installFixture, *crashRecorder) {
	dir := t.TempDir()
	c := &crashRecorder{t: t, from: dir}
	b := newInstallFixture(t, dir, func(cfg *Config) {
		cfg.logs = tracedLog(t, cfg.Dir, c.capture)
		for _, f := range change {
			f(cfg)
		}
	})
	b.step = c.capture
	return b, c
}

// unsyncedVariants returns the states that a crash may leave of the files that are not synced at a
// point. They can be torn or empty, and new ones can be missing.
func unsyncedVariants(t *testing.T, p crashPoint, before string) []crashPoint {
	points := []crashPoint{p}
	variant := func(name string, change func(dir string) error) {
		dir := t.TempDir()
		copyTree(t, p.dir, dir)
		if err := change(dir); err != nil {
			t.Fatal(err)
		}
		points = append(points, crashPoint{p.name + ", " + name, dir, p.committed})
	}

	intended := exists(statePath(p.dir) + intentSuffix)
	if part := statePath(p.dir) + stagedSuffix; exists(part) && !intended {
		variant("received file torn", func(dir string) error { return os.Truncate(statePath(dir)+stagedSuffix, 100) })
		variant("received file empty", func(dir string) error { return os.Truncate(statePath(dir)+stagedSuffix, 0) })
		variant("intent torn", func(dir string) error {
			return os.WriteFile(filepath.Join(dir, ".db"+intentSuffix+".tmp-123"), []byte(`{"ind`), 0o600)
		})
	}

	if before != "" {
		for _, name := range newFiles(t, p.dir, before) {
			variant(name+" missing", func(dir string) error { return os.Remove(filepath.Join(dir, "wal", name)) })
		}
	}
	return points
}

// newFiles returns the segments that a directory has and an earlier copy lacks.
func newFiles(t *testing.T, dir, before string) []string {
	var out []string
	entries, err := os.ReadDir(filepath.Join(dir, "wal"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !exists(filepath.Join(before, "wal", e.Name())) {
			out = append(out, e.Name())
		}
	}
	return out
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// A crash at any step of an install leaves the old state with its log, or leads to the new
// state. All acknowledged entries are there, and the member catches up.
func TestInstall_crashAnywhere(t *testing.T) {
	t.Parallel()
	b, c := newCrashFixture(t)
	b.seedState(t)
	args, content := leaderState(50, 3, 300_000)

	c.commitStep = "write the intent"
	c.setRecording(true)
	c.capture("the beginning")
	half := b.startRawInstall(t, args)
	if err := half.chunk(half.id, 0, content[:len(content)/2]); err != nil {
		t.Fatal(err)
	}
	c.capture("half of the state")

	b.machine.preparing = func() { c.capture("all of the state") }
	b.mustInstall(t, args, content)
	c.capture("the answer")
	c.setRecording(false)

	points := c.allCrashStates(t)
	if len(points) < 20 || !c.committed {
		t.Fatalf("%d points", len(points))
	}
	for i, p := range points {
		if i%testkit.Cases(4, 1) != 0 {
			continue
		}
		if exists(statePath(p.dir) + intentSuffix) {
			crashInRecovery(t, p)
		}
		t.Run(p.name, func(t *testing.T) { checkCrash(t, p) })
	}
}

// allCrashStates returns all directories that crashes at all points can leave.
func (c *crashRecorder) allCrashStates(t *testing.T) []crashPoint {
	var all []crashPoint
	before := ""
	for _, p := range c.points {
		all = append(all, unsyncedVariants(t, p, before)...)
		before = p.dir
	}
	return all
}

// crashInRecovery makes the recovery from a crash crash after each of its steps.
func crashInRecovery(t *testing.T, p crashPoint) {
	s := &swap{}
	for n := range len(s.steps()) {
		t.Run(fmt.Sprintf("%s, recovery ends after %d steps", p.name, n+1), func(t *testing.T) {
			dir := t.TempDir()
			copyTree(t, p.dir, dir)
			logs, err := wal.Open(filepath.Join(dir, "wal"), wal.Options{})
			if err != nil {
				t.Fatal(err)
			}

			s := &swap{state: statePath(dir), log: logs, intent: intent{Index: 50, Term: 3}}
			steps := s.steps()[:n+1]
			if !exists(statePath(dir) + stagedSuffix) {
				// The staged file has already been renamed, which is the first step.
				steps = steps[1:]
			}
			if err := errors.Join(runSteps(steps, nil), logs.Close()); err != nil {
				t.Fatal(err)
			}

			checkCrash(t, crashPoint{dir: dir, committed: p.committed})
		})
	}
}

// checkCrash starts the member from a directory that a crash left.
func checkCrash(t *testing.T, p crashPoint) {
	b := newInstallFixture(t, p.dir, nil)
	defer b.close()

	want := numberedCommands(8)
	last := uint64(10)
	if p.committed {
		want = numberedCommands(50)
		last = 50
	}
	b.assertCommands(t, want)
	if got := b.node.LastIndex(); got != last {
		t.Fatalf("the log ends at %d, want %d", got, last)
	}

	for index := b.machine.Applied() + 1; index <= last; index++ {
		if term, err := b.termAt(index); err != nil || term != 2 {
			t.Fatalf("entry %d was acknowledged and is of term %d, %v", index, term, err)
		}
	}

	args, content := leaderState(50, 3, 0)
	b.mustInstall(t, args, content) // continues with whatever is there
	assertNothingStaged(t, p.dir)
	b.appendEntries(t, 3, 50, 3, 52, "51", "52")
	testkit.Until(t, "the member catches up", func() bool { return b.machine.Applied() == 52 })
	if !slices.Equal(b.machine.all(), numberedCommands(52)) {
		t.Fatalf("the state is %v", b.machine.all())
	}
}
