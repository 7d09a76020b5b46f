package fsm

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// deletedFiles returns the files below a directory that this process has open and that were
// deleted. They still take space.
func deletedFiles(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		testkit.SkipHost(t, "this system does not tell which files are open")
	}
	for _, e := range entries {
		name, err := os.Readlink(filepath.Join("/proc/self/fd", e.Name()))
		if err == nil && strings.HasPrefix(name, dir) && strings.HasSuffix(name, " (deleted)") {
			names = append(names, name)
		}
	}
	return names
}

// A backup from before a defragmentation can be read completely from the replaced file. It pins no pages of
// the new file, and so is not aborted if other backups pin too many there.
func TestReplaced_backupContinues(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "a", 1, 50)
	commit(t, m)
	wantHash := hashOf(t, m)

	oldBackup, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	old, err := defragment(m, func() {})
	if err != nil {
		t.Fatal(err)
	}

	// The last commit to the new file has replaced a few pages, which Size still counts.
	if _, inUse, err := m.Size(); err != nil || m.Used() > inUse || m.Used() < inUse-16<<10 {
		t.Errorf("Size() reports %d bytes in use, Used() = %d, error %v; want Used() at most 16 KiB lower", inUse, m.Used(), err)
	}

	newBackup, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	m.file.Load().minPinned = 1 << 20
	overwriteLargeValues(t, m, 51, 200)
	if _, err := newBackup.Read(make([]byte, 1)); !errors.Is(err, ErrBackupEnded) {
		t.Errorf("the backup of the new file: %v", err)
	}

	path := filepath.Join(t.TempDir(), "copy")
	data, err := io.ReadAll(oldBackup)
	if err := errors.Join(err, os.WriteFile(path, data, 0o600), oldBackup.Close(), old.Close()); err != nil {
		t.Fatal(err)
	}

	c := openMachine(t, path)
	defer closeMachine(t, c)
	if gotHash := hashOf(t, c); gotHash != wantHash {
		t.Errorf("the backup of the old file hashes to %s, want %s", gotHash, wantHash)
	}
}

// Backups can be aborted while Close waits for them.
func TestReplaced_closeBlocksNoCopy(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	putLargeValues(t, m, "a", 1, 50)
	commit(t, m)
	for range 2 {
		if _, err := m.Backup(); err != nil {
			t.Fatal(err)
		}
	}

	old, err := defragment(m, func() {})
	if err != nil {
		t.Fatal(err)
	}

	closed := make(chan error, 1)
	go func() { closed <- old.Close() }()
	select {
	case err := <-closed:
		t.Fatalf("closed while two backups are open: %v", err)
	case <-time.After(100 * time.Millisecond):
	}

	go old.EndBackups("a test")
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("Close and EndBackups are deadlocked")
	}
	closeMachine(t, m)
}

// Aborting the backups of the replaced file frees its space, and does not affect backups of the new
// one.
func TestReplaced_endsItsCopies(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, filepath.Join(dir, "db"))
	defer closeMachine(t, m)
	putLargeValues(t, m, "a", 1, 50)
	commit(t, m)

	oldBackup, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	defer oldBackup.Close()

	old, err := defragment(m, func() {})
	if err != nil {
		t.Fatal(err)
	}
	newBackup, err := m.Backup()
	if err != nil {
		t.Fatal(err)
	}
	defer newBackup.Close()
	if left := deletedFiles(t, dir); len(left) == 0 {
		t.Error("the old file is gone while it is read")
	}

	old.EndBackups("that is enough")
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	if left := deletedFiles(t, dir); len(left) > 0 {
		t.Errorf("still open: %v", left)
	}

	if _, err := oldBackup.Read(make([]byte, 1)); !errors.Is(err, ErrBackupEnded) || !strings.Contains(err.Error(), "that is enough") {
		t.Errorf("the backup of the old file: %v", err)
	}
	if _, err := io.ReadAll(newBackup); err != nil {
		t.Errorf("the backup of the new file: %v", err)
	}
}
