package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/kv"
)

// newScrubbedMachine returns a checksummed Machine whose file takes several steps to scrub, and passes.
func newScrubbedMachine(t *testing.T) *Machine {
	t.Helper()
	m := newChecksummedMachine(t)
	for i := range 600 {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "scrub/%d", i), Value: fmt.Appendf(bytes.Repeat([]byte{'v'}, 5000), "<%d>", i)}
		applyNext(m, entryOf(t, m.View().Term, 0, KindPut, put))
	}
	m.Publish()
	must(t, m.Commit())

	steps := 0
	must(t, m.Scrub(func(int) error {
		if steps++; m.OpenReads() != 0 {
			t.Error("a transaction is open during a pause")
		}
		return nil
	}))
	if steps < 6 || len(m.Unreadable()) > 0 {
		t.Fatalf("%d steps found %v", steps, m.Unreadable())
	}
	return m
}

func noPause(int) error { return nil }

// Garbage of the size of the file would keep the collector busy, and raise the member's memory while it lags.
func TestScrub_reusesItsBuffer(t *testing.T) {
	m := newChecksummedMachine(t)
	for i := range 4000 {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "scrub/%d", i), Value: make([]byte, 5000)}
		applyNext(m, entryOf(t, m.View().Term, 0, KindPut, put))
	}
	m.Publish()
	must(t, m.Commit())
	size, _, err := m.Size()
	must(t, err)
	if size < 10*scrubStep {
		t.Fatalf("the file has only %d bytes", size)
	}

	allocated := testkit.AllocatedBy(func() { must(t, m.Scrub(noPause)) })
	if allocated > 2*scrubStep {
		t.Errorf("the scrub has allocated %d bytes for a file of %d", allocated, size)
	}
}

func TestScrub_findsValuesThatAreThenRestored(t *testing.T) {
	m := newScrubbedMachine(t)
	want, err := m.HashKV(0)
	must(t, err)
	intact := newScrubbedMachine(t)

	// Damage one byte of the last value in the file.
	raw, err := os.ReadFile(m.Path())
	must(t, err)
	file, err := os.OpenFile(m.Path(), os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte("!"), int64(bytes.Index(raw, []byte("<599>"))))
	must(t, errors.Join(err, file.Close()))

	must(t, m.Scrub(noPause))
	found := m.Unreadable()
	if len(found) != 1 || string(found[0].Key) != "scrub/599" || len(m.Found()) != 1 {
		t.Fatalf("found %v", found)
	}

	id := string(found[0].ID)
	asidePath, err := m.MarkMissing([]string{id})
	must(t, err)
	if kept, err := os.ReadFile(asidePath); !bytes.Contains(kept, []byte("scrub/599")) || m.Unreadable()[0].Kind != kv.MissingValue {
		t.Fatalf("set aside %.50q, %v; unreadable: %v", kept, err, m.Unreadable())
	}

	// Restore the value from the intact machine. A second attempt has nothing to do.
	record, err := intact.ReadValue(found[0].ID, found[0].Key)
	must(t, err)
	for _, want := range []int{1, 0} {
		if n, _, err := m.RestoreValues(map[string][]byte{id: record}); n != want || err != nil {
			t.Fatalf("restored %d values, want %d: %v", n, want, err)
		}
	}

	must(t, m.Scrub(noPause))
	if got, err := m.HashKV(0); got != want || err != nil || len(m.Unreadable()) > 0 {
		t.Errorf("hash %v, %v, want %v; unreadable: %v", got, err, want, m.Unreadable())
	}
}

func TestScrub_haltsOnOtherDamage(t *testing.T) {
	for name, damage := range map[string]func(*Machine){
		"a key in a branch": func(m *Machine) {
			damagePage(t, m, "key", false, func(p []byte) {
				// The element count is at offset 10 of the page. The keys follow the elements, and have 17 bytes each.
				count := int(p[10]) | int(p[11])<<8
				p[boltfile.HeaderSize+count*boltfile.ElementSize+2*17-1]++ // the end of the second key, so that the order stays
			})
		},
		"a leaf": func(m *Machine) { damagePage(t, m, "key", true, func(p []byte) { clear(p) }) },
	} {
		m := newScrubbedMachine(t)
		damage(m)
		if err := m.Scrub(noPause); !errors.Is(err, ErrCorrupt) || m.Halted() == nil {
			t.Errorf("%s: %v; halted: %v", name, err, m.Halted())
		}
	}
}
