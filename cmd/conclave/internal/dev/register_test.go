package dev

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/conclave-kv/conclave/client/contexts"
)

func TestRegister_leavesOtherContexts(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	store := contexts.Default()
	register := func(dir, want string) {
		t.Helper()
		d := &dev{dir: devDir(dir), state: defaultDevState(t, 1), out: &devOut{w: io.Discard}}
		before, _ := store.Current()
		if err := d.register(t.Context()); err != nil || d.context != want {
			t.Fatalf("registered %q, want %q: %v", d.context, want, err)
		}
		if after, _ := store.Current(); after != before {
			t.Errorf("the current context changed from %q to %q", before, after)
		}
	}

	if err := store.Save(contexts.Context{Name: "dev", DiscoverySRV: "dev.example.com"}); err != nil {
		t.Fatal(err)
	}

	first := t.TempDir()
	second := t.TempDir()
	register(first, "dev-2")
	register(second, "dev-3")
	register(first, "dev-2")

	if err := errors.Join(store.Use("dev-2"), os.Remove(first), os.Remove(second)); err != nil {
		t.Fatal(err)
	}
	register(t.TempDir(), "dev-3")
}
