package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/faultdisk"
)

// program is the file system under test.
var program string

func TestMain(m *testing.M) { os.Exit(buildAndRun(m)) }

func buildAndRun(m *testing.M) int {
	// The test binary may be started again as a victim: see victim_test.go.
	if len(os.Args) > 1 && os.Args[1] == victimArg {
		return victim(os.Args[2:])
	}
	if faultdisk.Available() != nil {
		return m.Run() // the tests say why they are skipped
	}

	dir, err := os.MkdirTemp("", "faultfs-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if program, err = faultdisk.Build(context.Background(), filepath.Join("..", "..", ".."), dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// mountDisk returns an empty disk, which stays mounted until the test ends.
func mountDisk(t *testing.T, options ...string) *faultdisk.Disk {
	t.Helper()
	if err := faultdisk.Available(); err != nil {
		testkit.SkipHost(t, "cannot mount a faulty disk: %v", err)
	}
	dir := t.TempDir()
	d, err := faultdisk.Start(program, filepath.Join(dir, "backing"), filepath.Join(dir, "mnt"), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// do sends the disk a command, which must succeed.
func do(t *testing.T, d *faultdisk.Disk, command string, args ...any) {
	t.Helper()
	if _, err := d.Do(command, args...); err != nil {
		t.Fatal(err)
	}
}

var must = testkit.Must

// open opens a file of the disk until the test ends, or until it is closed.
func open(t *testing.T, d *faultdisk.Disk, name string, flag int) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(d.Path, name), flag, 0o600)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// read returns the contents of a file on the disk, or the reason why it cannot be read.
func read(d *faultdisk.Disk, name string) string {
	text, err := os.ReadFile(filepath.Join(d.Path, name))
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// names lists a directory of the disk.
func names(t *testing.T, d *faultdisk.Disk, dir string) (list []string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(d.Path, dir))
	must(t, err)
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// syncDir makes the names in a directory durable.
func syncDir(t *testing.T, d *faultdisk.Disk, dir string) {
	t.Helper()
	f, err := os.Open(filepath.Join(d.Path, dir))
	must(t, err)
	defer f.Close()
	must(t, f.Sync())
}

// awaitEvent waits for an event, and fails the test after a generous timeout.
func awaitEvent(t *testing.T, description string, event <-chan error) error {
	t.Helper()
	select {
	case err := <-event:
		return err
	case <-time.After(20 * time.Second):
		t.Fatalf("timed out after 20 s waiting for %s", description)
		return nil
	}
}
