package fsm

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

// A state file for a large state takes little more than its records. On pages of 4 KiB, each of these
// would take one page. A defragmentation keeps it so.
func TestPageSize_waste(t *testing.T) {
	const records, size = 3000, 2100
	m, err := Open(Options{Path: filepath.Join(t.TempDir(), "db"), Quota: largeQuota + 1, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	defer closeMachine(t, m)

	m.Configure(1, 1, members(1, 2, 3))
	for i := range uint64(records) {
		m.Command(i+2, 2, 0, entryOf(t, 2, i+2, KindPut, put(fmt.Sprintf("key-%05d", i), strings.Repeat("v", size))))
		if i%500 == 499 {
			m.Publish()
			commit(t, m)
		}
	}

	perRecord := func() float64 {
		_, inUse, err := m.Size()
		if err != nil {
			t.Fatal(err)
		}
		return float64(inUse) / records
	}
	if got := perRecord(); got > 1.2*size {
		t.Errorf("a record of %d bytes takes %.0f", size, got)
	}

	d, err := m.Defragment()
	if err != nil {
		t.Fatal(err)
	}
	for more := true; more; {
		if _, more, err = d.Step(); err != nil {
			t.Fatal(err)
		}
	}
	old, err := d.Finish()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	if got := perRecord(); got > 1.2*size {
		t.Errorf("a record of %d bytes takes %.0f after a defragmentation", size, got)
	}
}
