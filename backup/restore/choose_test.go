package restore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/backup/branch"
)

// A host's own directory counts only if it has a newer state, so that hosts agree on a source that is complete.
func TestChoose_ownDirectory(t *testing.T) {
	s := newSource(t)
	s.snapshot(10)
	s.put(20, "a")
	s.ship()
	for _, newer := range []bool{false, true} {
		if newer {
			s.put(30, "b")
		}
		own := t.TempDir()
		snapshot := s.snapshot(40)
		must(t, os.Rename(snapshot, filepath.Join(own, filepath.Base(snapshot))))
		plan, err := Choose(t.Context(), Request{Stores: []branch.Store{{Store: storeAt(t, s.dir)}, {Store: storeAt(t, own), Name: own, Own: true}}})
		if must(t, err); plan.Window.Last.Time.Equal(at(40)) != newer {
			t.Errorf("own directory is newer: %t; it restores %s", newer, plan.Window.Last)
		}
	}
}
