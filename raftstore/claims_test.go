package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/mesh"
)

func TestClaims_firstDirectoryForEver(t *testing.T) {
	path := filepath.Join(t.TempDir(), "claims.json")
	c := NewClaims()
	if err := c.keep(path); err != nil {
		t.Fatal(err)
	}

	if err := c.claim(7, "first"); err != nil {
		t.Fatal(err)
	}
	if err := c.claim(7, "first"); err != nil {
		t.Fatalf("the same directory again: %v", err)
	}
	if err := c.claim(7, "second"); !errors.Is(err, ErrClaimed) {
		t.Fatalf("another directory: %v", err)
	}

	reloaded, err := LoadClaims(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := reloaded.Admit(mesh.Hello{From: 7, Instance: "second"}); !errors.Is(err, ErrClaimed) {
		t.Fatalf("after a restart: %v", err)
	}
	if err := reloaded.Admit(mesh.Hello{From: 8, Instance: "any"}); err != nil {
		t.Fatalf("a member that claimed nothing: %v", err)
	}
}

// A first claim is refused if the member is known to have started before.
func TestClaims_startedElsewhere(t *testing.T) {
	c, err := LoadClaims(filepath.Join(t.TempDir(), "claims.json"))
	if err != nil {
		t.Fatal(err)
	}
	c.KnowStarted(func(id uint64) bool { return id == 7 })
	if err := c.claim(7, "new"); !errors.Is(err, ErrClaimed) {
		t.Fatalf("got %v", err)
	}
	if err := c.claim(8, "new"); err != nil {
		t.Fatal(err)
	}
}

// A member may already be known by its name when its claim arrives, if a majority has recorded
// the start. The claim is recorded anyway, and then protects the id.
func TestClaims_recordedLate(t *testing.T) {
	c, err := LoadClaims(filepath.Join(t.TempDir(), "claims.json"))
	if err != nil {
		t.Fatal(err)
	}
	c.KnowStarted(func(uint64) bool { return true })
	if err := c.note(7, "first"); err != nil {
		t.Fatalf("a start that others have recorded: %v", err)
	}
	if err := c.Admit(mesh.Hello{From: 7, Instance: "second"}); !errors.Is(err, ErrClaimed) {
		t.Fatalf("another directory of that member: %v", err)
	}
	if err := c.note(7, "second"); !errors.Is(err, ErrClaimed) {
		t.Fatalf("another directory that others have recorded: %v", err)
	}
}

// A claim is not granted if it could not be written to the disk.
func TestClaims_notPersisted(t *testing.T) {
	dir := t.TempDir()
	c, err := LoadClaims(filepath.Join(dir, "gone", "claims.json"))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.claim(7, "first"); err == nil {
		t.Fatal("a claim that could not be written was granted")
	}

	if err := os.WriteFile(filepath.Join(dir, "claims.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadClaims(filepath.Join(dir, "claims.json")); err == nil {
		t.Fatal("a damaged record was read as empty")
	}
}
