package fsm

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Of two requests that replace the same branch, the first wins. The branch survives a restart, but not an
// import.
func TestBranch_firstRequestCounts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	index := uint64(1)
	apply := func(requests ...any) {
		index++
		m.Command(index, 1, 0, entryOf(t, 1, index, requests...))
		m.Publish()
	}

	m.Configure(index, 1, members(1))
	apply(KindAttributes, attributes(1, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel, Incarnation: "i"})
	if got := m.View().BranchID(); got != "i" {
		t.Errorf("at first the branch is %q", got)
	}

	apply(KindBranch, &conclavepb.BackupBranch{Id: "a"}, KindBranch, &conclavepb.BackupBranch{Id: "x"})
	apply(KindBranch, &conclavepb.BackupBranch{Id: "b", Record: "of b", Replaces: "a"}, KindBranch, &conclavepb.BackupBranch{Id: "y", Replaces: "a"})
	commit(t, m)
	closeMachine(t, m)

	m = openMachine(t, path)
	want := Branch{ID: "b", Record: "of b"}
	if got := m.View(); got.Branch != want || got.BranchID() != "b" {
		t.Errorf("after a restart: %+v", got.Branch)
	}
	closeMachine(t, m)

	found, err := Import(path, ImportOptions{Members: members(2)})
	if err != nil || found.Branch != want || found.Index != index {
		t.Errorf("imported %+v, %v", found, err)
	}
	if got := openMachine(t, path).View().Branch; got != (Branch{}) {
		t.Errorf("after the import: %+v", got)
	}
}
