package addrcache

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

var (
	owner = Owner{Cluster: 1, Instance: "a"}
	first = netip.MustParseAddr("192.0.2.1")
	moved = netip.MustParseAddr("2001:db8::1")
)

func save(t *testing.T, path string, peers Addresses) {
	t.Helper()
	c := Open(path, owner)
	c.Update(peers)
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}
}

func TestCache_keepsReplacesAndDrops(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cache")
	save(t, path, Addresses{1: first, 2: first, 3: first})
	save(t, path, Addresses{1: {}, 2: moved})

	for id, want := range (Addresses{1: first, 2: moved, 3: {}}) {
		if got := Open(path, owner).Get(id); got != want {
			t.Errorf("member %d is at %v, want %v", id, got, want)
		}
	}
	for _, other := range []Owner{{Cluster: 2, Instance: "a"}, {Cluster: 1, Instance: "b"}} {
		if Open(path, other).Get(1).IsValid() {
			t.Errorf("%v uses the file of %v", other, owner)
		}
	}
}

func TestCache_replacesADamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cache")
	for _, text := range []string{"", "\x00\x00", "null", `{"peers":{"1":"x"}}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		save(t, path, Addresses{1: first})
		if Open(path, owner).Get(1) != first {
			t.Errorf("%q was not replaced", text)
		}
	}
}

func TestCache_retriesAFailedWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "missing", "cache")
	c := Open(path, owner)
	c.Update(Addresses{1: first})
	if err := c.Save(); err == nil || c.Get(1) != first {
		t.Fatalf("address %v, error %v", c.Get(1), err)
	}

	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := c.Save(); err != nil || Open(path, owner).Get(1) != first {
		t.Fatalf("not saved: %v", err)
	}
}
