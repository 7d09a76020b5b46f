package fsm

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/kv"
)

// withDamagedValue returns a state file at index 2, in which the value of key "a" is damaged.
func withDamagedValue(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	value := bytes.Repeat([]byte("amount=1000 "), 500)
	if err := digest.NewFile(path); err != nil {
		t.Fatal(err)
	}

	m := openMachine(t, path)
	m.Configure(1, 1, members(1))
	m.Command(2, 2, 0, entryOf(t, 2, 1, KindPut, &pb.PutRequest{Key: []byte("a"), Value: value}))
	m.Publish()
	err := m.Close()

	raw, readErr := os.ReadFile(path)
	raw[bytes.Index(raw, value)+7] ^= 1
	if err := errors.Join(err, readErr, os.WriteFile(path, raw, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// applyUpToCompare applies a put at index 3, and then a batch whose entry 5 compares the damaged value.
func applyUpToCompare(t *testing.T, m *Machine) {
	t.Helper()
	put := func(key string) *pb.PutRequest { return &pb.PutRequest{Key: []byte(key), Value: []byte("v")} }
	compare := &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("x")}}}}
	if m.Applied() < 3 {
		m.Command(3, 2, 0, entryOf(t, 2, 2, KindPut, put("b")))
		m.Publish()
	}
	m.Command(4, 2, 0, entryOf(t, 2, 3, KindPut, put("c")))
	m.Command(5, 2, 0, entryOf(t, 2, 4, KindPut, put("d"), KindTxn, compare, KindPut, put("e")))
	m.Configure(6, 2, members(1, 2))
	m.Publish()
}

func TestHalt_publishesNothingOfTheBatch(t *testing.T) {
	var reported []error
	o := Options{Path: withDamagedValue(t), Quota: 64 << 20, Halted: func(err error) { reported = append(reported, err) }}
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}

	applyUpToCompare(t, m)
	halt, _ := errors.AsType[*HaltError](m.Halted())
	damage, _ := errors.AsType[*kv.Damage](m.Halted())
	if halt == nil || halt.Index != 5 || damage == nil || len(reported) != 1 {
		t.Fatalf("halted with %v, reported %v", m.Halted(), reported)
	}

	m.Command(7, 2, 0, entryOf(t, 2, 5, KindPut, &pb.PutRequest{Key: []byte("f")}))
	m.Publish()
	if _, err := m.Snapshot(); err == nil || m.Prune() || m.AwaitBatch() != 3 || m.View().KV.Rev() != 3 {
		t.Errorf("at index %d and revision %d; snapshot: %v", m.Applied(), m.View().KV.Rev(), err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	// The entry applies completely once the value counts as lost.
	o.Losses = []Loss{{Index: 5, ID: damage.ID, Head: damage.Head}}
	if m, err = Open(o); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if m.Applied() != 3 || m.View().KV.Rev() != 3 {
		t.Fatalf("the file is at index %d and revision %d", m.Applied(), m.View().KV.Rev())
	}
	applyUpToCompare(t, m)
	if v := m.View(); m.Halted() != nil || v.Applied != 6 || v.KV.Rev() != 6 || len(v.KV.Lost()) != 1 {
		t.Errorf("at index %d and revision %d, lost %v: %v", v.Applied, v.KV.Rev(), v.KV.Lost(), m.Halted())
	}
}

func TestHalt_leavesADamagedFileAsItIs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	m.Configure(1, 1, members(1))
	m.Publish()
	m.Halt(corrupt(path, errors.New("a page")))
	if err := m.Commit(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("commit: %v", err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if file, err := Inspect(path); err != nil || file.Index != 0 {
		t.Errorf("the file is at index %d: %v", file.Index, err)
	}
}
