package durable

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

const checkedText = `{"member_id":7,"started":true}`

func allowed() error { return nil }

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newChecked returns a checked file. If copied, its directory is a copy of the one it was written in.
func newChecked(t *testing.T, copied bool) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f.json")
	noError(t, WriteChecked(path, []byte(checkedText), 0o600))
	if !copied {
		return path
	}
	to := t.TempDir()
	noError(t, os.CopyFS(to, os.DirFS(filepath.Dir(path))))
	return filepath.Join(to, "f.json")
}

// damagedForms returns data with each bit flipped, truncated to each length, and overwritten.
func damagedForms(data []byte) (forms [][]byte) {
	for bit := range 8 * len(data) {
		flipped := bytes.Clone(data)
		flipped[bit/8] ^= 1 << (bit % 8)
		forms = append(forms, flipped)
	}
	for n := range data {
		forms = append(forms, data[:n])
	}
	return append(forms, make([]byte, len(data)), bytes.Repeat([]byte{'x'}, len(data)))
}

func TestChecked_damage(t *testing.T) {
	for _, copied := range []bool{false, true} {
		for _, inCopy := range []bool{false, true} {
			path := newChecked(t, copied)
			target := path
			if inCopy {
				target = CopyPath(path)
			}

			good, err := os.ReadFile(target)
			noError(t, err)
			for _, form := range damagedForms(good) {
				noError(t, os.WriteFile(target, form, 0o600))
				if got, err := examine(path); err != nil || string(got.data) != checkedText || got.damaged != target {
					t.Fatalf("copied %v, %s is %q: got %+v, %v", copied, target, form, got, err)
				}
			}

			refused := errors.New("refused")
			if _, err := Repair(path, func() error { return refused }); !errors.Is(err, refused) {
				t.Errorf("a refused repair: %v", err)
			}

			for _, want := range []string{target, ""} {
				if got, err := Repair(path, allowed); got != want || err != nil {
					t.Errorf("repaired %q, %v; want %q", got, err, want)
				}
			}
			if got, err := os.ReadFile(path); string(got) != checkedText {
				t.Errorf("the repaired file is %q, %v", got, err)
			}
		}
	}
}

// An earlier version, or a crash between the two writes, leaves an outdated copy. It is never used,
// not even if the new file looks like a damaged form of it.
func TestChecked_outdatedCopy(t *testing.T) {
	for _, newer := range []string{`{"member_id":6,"started":true}`, `{"member_id":7}`, ""} {
		path := newChecked(t, false)
		for writes := 1; writes <= 2; writes++ { // the second may get the first inode again
			noError(t, WriteFile(path, []byte(newer), 0o600))
			if e, _ := examine(path); writes == 2 && e.origin.File.Born == 0 {
				continue // this file system cannot tell
			}
			if got, err := ReadChecked(path); string(got) != newer || err != nil {
				t.Errorf("read %q, %v; want %q", got, err, newer)
			}
		}
	}

	for _, copied := range []bool{false, true} {
		const newer = `{"member_id":7,"started":false}`
		path := newChecked(t, copied)
		noError(t, WriteFile(path, []byte(newer), 0o600))
		if got, err := Repair(path, func() error { return errors.ErrUnsupported }); got != "" || err != nil {
			t.Errorf("an outdated copy counts as damage: %q, %v", got, err)
		}

		noError(t, os.Truncate(path, 3))
		if got, err := ReadChecked(path); string(got) != newer {
			t.Errorf("the copy was not updated: %q, %v", got, err)
		}
	}
}

// A CA that an earlier version removed from the end of a bundle does not come back.
func TestChecked_shorterBundle(t *testing.T) {
	const block = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	from, to := t.TempDir(), t.TempDir()
	path := filepath.Join(from, "ca.pem")
	noError(t, WriteChecked(path, []byte(block+block), 0o600), WriteFile(path, []byte(block), 0o600), os.CopyFS(to, os.DirFS(from)))
	if got, err := ReadChecked(filepath.Join(to, "ca.pem")); string(got) != block || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestChecked_bothDamagedOrRemoved(t *testing.T) {
	path := newChecked(t, false)
	raw, err := os.ReadFile(CopyPath(path))
	noError(t, err, os.Truncate(CopyPath(path), int64(len(raw)-1)), os.Truncate(path, 3))
	if _, err := ReadChecked(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("both damaged: %v", err)
	}

	noError(t, os.Remove(path))
	if _, err := ReadChecked(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("removed: %v", err)
	}

	noError(t, RemoveChecked(path))
	if entries, err := os.ReadDir(filepath.Dir(path)); len(entries) > 0 || err != nil {
		t.Errorf("left are %v, %v", entries, err)
	}
}
