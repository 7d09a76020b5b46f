package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// The new member appears only after its log and its certificates, and the old files are kept.
func TestSwap_memberComesLast(t *testing.T) {
	root := t.TempDir()
	d := At(filepath.Join(root, "data"), root+"/wal/") // as a shell completes it
	s := d.recoverySwap("kept")
	for content, dirs := range map[string][]string{
		"old": {d.memberPath(), d.WAL, d.PKIPath(), filepath.Dir(s.oldMember)},
		"new": {s.staged().memberPath(), s.externalWAL(), filepath.Join(s.stagePath(), "pki")},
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
		if exists(d.memberPath()) {
			expect("new", d.memberPath(), d.WAL, d.PKIPath())
		} else if !s.committed() {
			t.Errorf("after %q there is neither a member nor a swap to finish", step)
		}
	}

	if err := s.commit(); err != nil {
		t.Fatal(err)
	}
	expect("new", d.memberPath(), d.WAL, d.PKIPath())
	expect("old", s.oldMember, s.oldWAL, s.oldPKI)
	if exists(s.stagePath()) || s.committed() {
		t.Error("the staging directory is left")
	}
}

// Earlier versions staged the log inside a --wal-dir with a trailing slash, and then failed. The new member
// must not start with the old log.
func TestResumeRecovery_logStagedInsideOldOne(t *testing.T) {
	root := t.TempDir()
	d := At(filepath.Join(root, "data"), filepath.Join(root, "wal"))
	s := d.recoverySwap("kept")
	inside := filepath.Join(d.WAL, ".recover")
	err := s.staged().Save(Identity{Format: Format, Recovered: &Succession{Kept: "kept"}})
	if err := errors.Join(err, os.Mkdir(d.WAL, 0o700), os.Rename(s.externalWAL(), inside)); err != nil {
		t.Fatal(err)
	}

	if _, err := d.ResumeRecovery(zerolog.Nop()); err == nil || !strings.Contains(err.Error(), "move "+inside+" to "+s.externalWAL()) {
		t.Fatalf("got %v", err)
	}

	if err := os.Rename(inside, s.externalWAL()); err != nil {
		t.Fatal(err)
	}
	if finished, err := d.ResumeRecovery(zerolog.Nop()); !finished || !exists(s.oldWAL) {
		t.Errorf("after the remedy: %v", err)
	}
}
