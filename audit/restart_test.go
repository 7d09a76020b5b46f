package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// After a restart, the chain continues from the last complete record, even if a crash truncated the last line.
func TestLog_resumesAfterRestart(t *testing.T) {
	var m fakeAnchorStore
	name, _ := writeLog(t, &m, "a")
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, append(raw, `{"seq":4,"ti`...), 0o600); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		l := open(t, options(name, &m))
		l.Add(put("b"))
		closeLog(t, l)
	}

	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	v, sum := verify(t, m.anchorsOf, string(text))
	if len(v.Problems) > 0 || sum != (Summary{Records: 9, First: 1, Last: 9, Anchored: 9}) {
		t.Errorf("%v, %+v", v.Problems, sum)
	}
	if got := fmt.Sprint(v.Notes); !strings.Contains(got, "a:4: the line is truncated, as after a crash") {
		t.Errorf("noted %s", got)
	}
}

// A truncated log continues after the cluster's newest anchor, so the gap stays detectable.
func TestLog_truncatedBetweenStarts(t *testing.T) {
	var m fakeAnchorStore
	name, lines := writeLog(t, &m, "a", "b", "c")
	if err := os.WriteFile(name, []byte(strings.Join(lines[:2], "")), 0o600); err != nil {
		t.Fatal(err)
	}
	closeLog(t, open(t, options(name, &m)))
	text, _ := os.ReadFile(name)
	v, _ := verify(t, m.anchorsOf, string(text))
	if got := fmt.Sprint(v.Problems); !strings.Contains(got, "records 3 to 5 are missing before record 6") {
		t.Errorf("found %s", got)
	}
}

func TestOpen_refusesOtherFiles(t *testing.T) {
	name := filepath.Join(t.TempDir(), "f")
	for _, content := range []string{"hello\n", "a password without a newline"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(options(name, &fakeAnchorStore{})); !errors.Is(err, errNotAuditLog) || !strings.Contains(err.Error(), name) {
			t.Errorf("opened a file with %q: %v", content, err)
		}
	}

	logPath := filepath.Join(t.TempDir(), "audit.log")
	l := open(t, options(logPath, &fakeAnchorStore{}))
	defer closeLog(t, l)
	if info, err := os.Stat(logPath); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others may read it: %v, %v", info, err)
	}
	if _, err := Open(options(logPath, &fakeAnchorStore{})); !errors.Is(err, logging.ErrInUse) {
		t.Errorf("opened a file in use: %v", err)
	}
}

// The last record cannot be read back from a pipe or a device.
func TestOpen_refusesPipesAndDevices(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]error{pipe: errNotFile, os.DevNull: nil} {
		done := make(chan error, 1)
		go func() {
			l, err := Open(options(name, &fakeAnchorStore{}))
			if err == nil {
				err = l.Close(context.Background())
			}
			done <- err
		}()

		select {
		case err := <-done:
			if !errors.Is(err, want) {
				t.Errorf("%s: %v", name, err)
			}
		case <-time.After(30 * time.Second):
			t.Errorf("%s: Open or Close is blocked", name)
		}
	}
}

// The chain continues across files, and each file is anchored when it is rotated. A restart finds the last
// record in the newest file that is not empty.
func TestLog_rotates(t *testing.T) {
	var m fakeAnchorStore
	name := filepath.Join(t.TempDir(), "audit.log")
	o := options(name, &m)
	o.Rotation.Compress = true
	l := open(t, o)

	key := strings.Repeat("k", 200)
	for range 4000 { // some 600 bytes each
		l.Add(put(key))
	}
	testkit.Until(t, "two more files, and the first anchored", func() bool {
		old, err := filepath.Glob(filepath.Join(filepath.Dir(name), "audit-*"))
		return err == nil && len(old) >= 2 && m.newest().Seq > 0
	})
	closeLog(t, l)

	if err := os.Truncate(name, 0); err != nil { // a crash right after a rotation
		t.Fatal(err)
	}
	old, err := filepath.Glob(filepath.Join(filepath.Dir(name), "audit-*"))
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(old)
	if !strings.HasSuffix(old[0], ".gz") {
		t.Errorf("not compressed: %v", old)
	}

	// Drop the anchors of the truncated records, as if those had never been written, and restart.
	raw, err := readTail(old[len(old)-1])
	if err != nil {
		t.Fatal(err)
	}
	lastRotated, err := lastRecord(raw)
	if err != nil {
		t.Fatal(err)
	}
	m.heads = slices.DeleteFunc(m.heads, func(h Head) bool { return h.Seq > lastRotated.Seq })
	o.Anchored = m.newest()
	closeLog(t, open(t, o))

	v := &Verifier{Anchors: m.anchorsOf}
	for _, f := range append(old, name) {
		r, err := OpenRecords(f)
		if err == nil {
			err = errors.Join(v.Read(f, r), r.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if sum := v.End(); len(v.Problems) > 0 || sum.First != 1 || sum.Anchored != sum.Last {
		t.Errorf("%v, %+v of %v", v.Problems, sum, old)
	}
}

// A truncated line is terminated in its own file, even if that file is due for rotation.
func TestLog_cutInAFullFile(t *testing.T) {
	var m fakeAnchorStore
	name := filepath.Join(t.TempDir(), "audit.log")
	o := options(name, &m)
	o.Rotation.MaxSize = 2
	l := open(t, o)
	for range 2500 {
		l.Add(put(strings.Repeat("k", 200)))
	}
	closeLog(t, l)

	raw, err := os.ReadFile(name)
	if err != nil || len(raw) < 1<<20 {
		t.Fatal(len(raw), err)
	}
	if err := os.WriteFile(name, append(raw, `{"seq":`...), 0o600); err != nil {
		t.Fatal(err)
	}

	o.Rotation.MaxSize = 1
	o.Anchored = m.newest()
	l = open(t, o)
	l.Add(put("next"))
	closeLog(t, l)

	old, err := filepath.Glob(filepath.Join(filepath.Dir(name), "audit-*"))
	if err != nil || len(old) != 1 {
		t.Fatal(old, err)
	}
	var texts []string
	for _, f := range append(old, name) {
		raw, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(raw))
	}

	if v, sum := verify(t, m.anchorsOf, texts...); len(v.Problems) > 0 || len(v.Notes) != 1 || sum.Anchored != sum.Last {
		t.Errorf("%v, %v, %+v", v.Problems, v.Notes, sum)
	}
}
