package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The new member appears only after its log and its certificates, and the old files are kept.
func TestSwap_memberComesLast(t *testing.T) {
	root := t.TempDir()
	d := At(filepath.Join(root, "data"), filepath.Join(root, "wal"))
	s := d.recoverySwap("kept")
	for content, dirs := range map[string][]string{
		"old": {d.in(), d.WAL, d.PKIPath(), filepath.Dir(s.oldMember)},
		"new": {s.staged().in(), s.externalWAL(), filepath.Join(s.stagePath(), "pki")},
	} {
		for _, dir := range dirs {
			if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "identity.json"), []byte(content), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect := func(want string, dirs ...string) {
		for _, dir := range dirs {
			if got, err := os.ReadFile(filepath.Join(dir, "identity.json")); string(got) != want {
				t.Errorf("%s has %q, want %q: %v", dir, got, want, err)
			}
		}
	}
	d.OnStep = func(step string) {
		if exists(d.in()) {
			expect("new", d.in(), d.WAL, d.PKIPath())
		} else if !s.committed() {
			t.Errorf("after %q there is neither a member nor a swap to finish", step)
		}
	}
	if err := s.commit(); err != nil {
		t.Fatal(err)
	}
	expect("new", d.in(), d.WAL, d.PKIPath())
	expect("old", s.oldMember, s.oldWAL, s.oldPKI)
	if exists(s.stagePath()) || s.committed() {
		t.Error("the staging directory is left")
	}
}
