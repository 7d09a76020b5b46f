package fsm

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// Most pages of a state file stay where they are while more is written. An install that broke off
// continues because of that: see raftstore/install_continue.go.
func TestSnapshot_mostPagesStay(t *testing.T) {
	dir := t.TempDir()
	m := openMachine(t, filepath.Join(dir, "db"))
	defer closeMachine(t, m)

	write := func(from, to uint64) {
		for ; from < to; from += 20 {
			putLargeValues(t, m, "key", from, from+19)
			commit(t, m)
		}
	}
	pieces := func(name string) (all [][]byte) {
		writeSnapshot(t, m, filepath.Join(dir, name))
		raw, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		const piece = 256 << 10
		for ; len(raw) > piece; raw = raw[piece:] {
			all = append(all, raw[:piece])
		}
		return all
	}

	write(1, 3000)
	before := pieces("before")
	write(3001, 3200)
	after := pieces("after")

	same := 0
	for i := range before {
		if bytes.Equal(before[i], after[i]) {
			same++
		}
	}
	t.Logf("%d of %d", same, len(before))
	if same < len(before)*3/4 {
		t.Errorf("%d of %d pieces are as before", same, len(before))
	}
}
