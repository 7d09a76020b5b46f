package fsm

import (
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestMembers_size(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	index := uint64(1)
	apply := func(parts ...any) {
		index++
		m.Command(index, 1, 0, entryOf(t, 1, index, parts...))
	}
	wantSize := func(when string, size int) {
		t.Helper()
		if m.Publish(); m.View().Members.Size() != size {
			t.Errorf("%s: the size is %d, want %d", when, m.View().Members.Size(), size)
		}
	}

	m.Configure(index, 1, members(1))
	apply(KindAttributes, attributes(1, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel})
	wantSize("at first", 0)

	apply(KindClusterSize, &conclavepb.ClusterSize{Size: 3, Seed: true})
	wantSize("after the seed", 3)
	apply(KindClusterSize, &conclavepb.ClusterSize{Size: 1, Seed: true})
	wantSize("after a second seed", 3)

	commit(t, m)
	apply(KindClusterSize, &conclavepb.ClusterSize{Size: 5})
	wantSize("after a resize", 5)
	closeMachine(t, m)

	m = openMachine(t, path)
	wantSize("after a restart", 5)

	index++
	m.Configure(index, 1, members(1, 2))
	apply(KindAttributes, attributes(2, NewestLevel))
	wantSize("after a member has joined", 5)

	commit(t, m)
	snapshot := filepath.Join(t.TempDir(), "copy")
	writeSnapshot(t, m, snapshot)
	closeMachine(t, m)

	if _, err := Import(snapshot, ImportOptions{Members: members(7)}); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, snapshot)
	defer closeMachine(t, m)
	wantSize("after a restore", 0)
}

func TestMembers_resized(t *testing.T) {
	for _, c := range []struct {
		level                uint32
		seed, resized, known bool
	}{
		{level: 7},
		{level: 8, seed: true, known: true},
		{level: 8, resized: true, known: true},
	} {
		path := filepath.Join(t.TempDir(), "db")
		m := openMachine(t, path)
		m.Configure(1, 1, members(1))
		m.Command(2, 1, 0, entryOf(t, 1, 2, KindAttributes, attributes(1, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: c.level}))
		m.Command(3, 1, 0, entryOf(t, 1, 3, KindClusterSize, &conclavepb.ClusterSize{Size: 3, Seed: c.seed}))
		m.Publish()
		closeMachine(t, m)

		m = openMachine(t, path)
		if resized, known := m.View().Members.Resized(); resized != c.resized || known != c.known {
			t.Errorf("%+v: Resized returns %t, %t", c, resized, known)
		}
		closeMachine(t, m)
	}
}
