package fsm

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestMembers_copies(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	index := uint64(1)
	apply := func(parts ...any) {
		index++
		m.Command(index, 1, 0, entryOf(t, 1, index, parts...))
	}
	reject := func(member uint64, copied, original string) {
		apply(KindCopy, &conclavepb.CopyRejection{Member: member, Copy: copied, Original: original})
	}
	want := func(when, want string) {
		t.Helper()
		m.Publish()
		var got []string
		for _, r := range m.View().Members.Copies() {
			got = append(got, fmt.Sprint(r.Member, r.Copy, r.Original))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	restart := func() {
		commit(t, m)
		closeMachine(t, m)
		m = openMachine(t, path)
	}

	m.Configure(index, 1, members(1, 2))
	apply(KindAttributes, attributes(1, NewestLevel), KindAttributes, attributes(2, NewestLevel), KindFeatureLevel, &conclavepb.FeatureLevel{Level: NewestLevel})
	reject(1, "c", "o")
	reject(1, "c", "p")
	reject(1, "o", "c")
	reject(3, "c", "o")
	want("after a repeated, a contrary and a stranger's rejection", "1co")

	apply(KindClusterSize, &conclavepb.ClusterSize{Size: 3}, KindAttributes, attributes(2, NewestLevel))
	restart()
	want("after a restart", "1co")

	for _, id := range "abcdefghi" {
		reject(2, string(id), "o")
	}
	want("beyond the bound", "1co 2bo 2co 2do 2eo 2fo 2go 2ho 2io")

	commit(t, m)
	snapshot := filepath.Join(t.TempDir(), "copy")
	writeSnapshot(t, m, snapshot)

	apply(KindCopy, &conclavepb.CopyRejection{Member: 2, Lift: true})
	want("after lifting", "1co")

	index++
	m.Configure(index, 1, members(2))
	want("after a removal", "")

	reject(2, "c", "o")
	restart()
	apply(KindCopy, &conclavepb.CopyRejection{Member: 2, Lift: true})
	restart()
	want("after lifting the last one and a restart", "")
	closeMachine(t, m)

	if _, err := Import(snapshot, ImportOptions{Members: members(1, 2)}); err != nil {
		t.Fatal(err)
	}
	m = openMachine(t, snapshot)
	defer closeMachine(t, m)
	want("after a restore", "")
}
