package raftstore

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// interruptedInstallDir is a member whose process exited after a step of an install.
func interruptedInstallDir(t *testing.T, after string) (dir string) {
	t.Helper()
	b, c := newCrashFixture(t)
	b.seedState(t)
	c.setRecording(true)
	args, content := leaderState(50, 3, 0)
	b.mustInstall(t, args, content)
	c.setRecording(false)
	for _, p := range c.points {
		if strings.HasSuffix(p.name, "after "+after) {
			return p.dir
		}
	}
	t.Fatalf("no step is %q: %v", after, c.points)
	return ""
}

// A received file that was damaged on disk before it became the state is not used. The old state
// and its log are complete.
func TestRecover_damagedFile(t *testing.T) {
	dir := interruptedInstallDir(t, "write the intent")
	if err := os.WriteFile(statePath(dir)+stagedSuffix, []byte("something else"), 0o600); err != nil {
		t.Fatal(err)
	}
	checkCrash(t, crashPoint{dir: dir})
}

// With the intent but without the staged file, the next start would empty the log and keep the old state.
func TestRecover_damagedFileStaysWithItsIntent(t *testing.T) {
	dir := interruptedInstallDir(t, "write the intent")
	state := statePath(dir)
	testkit.Must(t, os.WriteFile(state+stagedSuffix, []byte("something else"), 0o600))

	intentPath := state + intentSuffix
	raw, err := os.ReadFile(intentPath)
	testkit.Must(t, err)
	var pending intent
	testkit.Must(t, json.Unmarshal(raw, &pending))

	// A directory with content cannot be removed, even by root.
	testkit.Must(t, os.Remove(intentPath))
	testkit.Must(t, os.MkdirAll(filepath.Join(intentPath, "content"), 0o700))
	if err := finishInstall(state, nil, pending, zerolog.Nop()); err == nil {
		t.Fatal("no error although the intent cannot be removed")
	}

	testkit.Must(t, os.RemoveAll(intentPath))
	testkit.Must(t, durable.WriteChecked(intentPath, raw, 0o600))
	checkCrash(t, crashPoint{dir: dir})
}

// A flipped bit in the index would empty the log at the wrong position.
func TestRecover_intentFromItsCopy(t *testing.T) {
	dir := interruptedInstallDir(t, "rename the staged file")
	intent := statePath(dir) + intentSuffix
	raw, err := os.ReadFile(intent)
	if err != nil {
		t.Fatal(err)
	}
	raw[len(`{"index":`)] ^= 2
	if err := os.WriteFile(intent, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	checkCrash(t, crashPoint{dir: dir, committed: true})
}

func TestRecover_damagedIntent(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "{", `{"index":0}`} {
		dir := interruptedInstallDir(t, "rename the staged file")
		intent := statePath(dir) + intentSuffix
		if err := durable.WriteChecked(intent, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := Recover(filepath.Join(dir, "wal"), statePath(dir), zerolog.Nop())
		if err == nil || !strings.HasPrefix(err.Error(), intent+" is damaged: ") || strings.Contains(err.Error(), "%!") || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v", err)
		}
	}
}

// Recover changes nothing in a directory without an interrupted install, or in a new one.
func TestRecover_nothingToDo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "[new]")
	if err := Recover(filepath.Join(dir, "wal"), statePath(dir), zerolog.Nop()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Error("a directory was created")
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, stays := range map[string]bool{
		"db": true, "db.part": true, ".db.install.tmp-1": false, ".identity.json.tmp-1": true, "db.partly": true,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if got := exists(filepath.Join(dir, name)); got != stays {
				t.Errorf("%s: there %v, want %v", name, got, stays)
			}
		}()
	}

	for range 2 {
		if err := Recover(filepath.Join(dir, "wal"), statePath(dir), zerolog.Nop()); err != nil {
			t.Fatal(err)
		}
	}
}

// If the log cannot be emptied, Recover returns an error and keeps the intent for the next try.
func TestRecover_logFails(t *testing.T) {
	dir := interruptedInstallDir(t, "sync the directory")
	wal := filepath.Join(dir, "wal")
	if err := os.RemoveAll(wal); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(wal, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Recover(wal, statePath(dir), zerolog.Nop()); err == nil || !exists(statePath(dir)+intentSuffix) {
		t.Errorf("got %v, intent there: %v", err, exists(statePath(dir)+intentSuffix))
	}
	if err := os.Remove(wal); err != nil {
		t.Fatal(err)
	}
	if err := Recover(wal, statePath(dir), zerolog.Nop()); err != nil || exists(statePath(dir)+intentSuffix) {
		t.Error(fmt.Errorf("second try: %w", err))
	}
}
