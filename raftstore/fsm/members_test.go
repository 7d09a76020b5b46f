package fsm

import (
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// LastRemoved finds the last removed member with a name, also after a restart, and if an older
// version has stored another removal.
func TestMembers_lastRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	index := uint64(0)
	for _, id := range []uint64{0xf, 2, 9} {
		m.Configure(index+1, 1, members(1, id))
		m.Command(index+2, 1, 0, entryOf(t, 1, index+1, KindAttributes, &conclavepb.Attributes{Member: id, Name: "c"}))
		m.Configure(index+3, 1, members(1))
		index += 3
	}

	named := func(name string) func(Former) bool { return func(f Former) bool { return f.Name == name } }
	check := func() {
		t.Helper()
		last, found := m.View().Members.LastRemoved(named("c"))
		if !found || !slices.Equal(last.PeerURLs, []string{"http://h9:1"}) || last.At != index {
			t.Errorf("found %t: %+v", found, last)
		}
		if last, found := m.View().Members.LastRemoved(named("d")); found {
			t.Errorf("found a member for an unknown name: %+v", last)
		}
	}

	m.Publish()
	check()
	closeMachine(t, m)

	m = openMachine(t, path)
	check()
	sum := wholeHash(t, m)
	closeMachine(t, m)

	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketMembersRemoved).Put([]byte("f"), removedValue) })
	if err != nil || db.Close() != nil {
		t.Fatal(err)
	}

	m = openMachine(t, path)
	defer m.Close()
	check()
	if !m.View().Members.Removed(0xf) || wholeHash(t, m) != sum {
		t.Error("a removal stored by an older version is ignored or changes the hash")
	}
}

func wholeHash(t *testing.T, m *Machine) uint32 {
	t.Helper()
	sum, err := m.Hash()
	if err != nil {
		t.Fatal(err)
	}
	return sum
}
