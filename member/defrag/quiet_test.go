package defrag

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// testHost leads alone, and its disk has no other work.
type testHost struct{ read bool }

func (*testHost) Leader() uint64                                { return 1 }
func (*testHost) AskTurn(context.Context, uint64, []byte) error { return errNoLeader }
func (*testHost) DiskBusy() bool                                { return false }
func (h *testHost) SnapshotsRead() bool                         { return h.read }
func (*testHost) Defragmenting(bool)                            {}
func (*testHost) Defragmented(time.Duration)                    {}

// wasted returns a machine whose state file is mostly free pages.
func wasted(t *testing.T) *fsm.Machine {
	t.Helper()
	machine, err := fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 64 << 20, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { machine.Close() })
	machine.Configure(1, 1, &conclavepb.Configuration{})

	apply := func(index uint64, kind fsm.Kind, msg proto.Message) {
		entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, 0), kind, fsm.ByMember, msg)
		if err != nil {
			t.Fatal(err)
		}
		machine.Command(index, 1, entry)
		machine.Publish()
		if err := machine.Commit(); err != nil {
			t.Fatal(err)
		}
	}

	for i := range uint64(20) {
		apply(2+i, fsm.KindPut, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 200<<10)})
	}

	apply(22, fsm.KindCompact, &pb.CompactionRequest{Revision: machine.View().KV.Rev()})
	// Prune until nothing is left to remove.
	for machine.Prune() {
	}
	for i := range uint64(2) { // pages are free one commit later
		apply(23+i, fsm.KindPut, &pb.PutRequest{Key: []byte("small")})
	}
	return machine
}

// While a client reads a snapshot, nothing is defragmented without a request.
func TestQuiet_waitsForReaders(t *testing.T) {
	host := &testHost{read: true}
	machine := wasted(t)
	d := New(Config{ID: 1, Unasked: true, FreeFrom: 1 << 20, Log: zerolog.Nop(), DiskFree: func(string) (int64, error) { return 1 << 40, nil }}, host, machine)
	size := func() int64 {
		total, _, err := machine.Size()
		if err != nil {
			t.Fatal(err)
		}
		return total
	}

	before := size()
	q := newQuiet(d)
	if q.defragmentIfWorth(t.Context()); size() != before {
		t.Errorf("%d bytes became %d while a snapshot was read", before, size())
	}

	host.read = false
	if q.defragmentIfWorth(t.Context()); size() >= before/2 {
		t.Errorf("%d bytes became %d after the snapshot was read", before, size())
	}
	d.draining.Wait()
}

// The leader lets one member defragment at a time, until that member finishes or becomes unreachable.
func TestTurns_oneAtATime(t *testing.T) {
	var all turns
	now := time.Now()
	for i, step := range []struct {
		member uint64
		what   byte
		after  time.Duration
		want   error
	}{
		{1, turnTake, 0, nil}, {2, turnTake, 0, errNotMyTurn}, {1, turnTake, turnLasts - 1, nil}, {2, turnEnd, 0, errNotMyTurn},
		{2, turnTake, turnLasts - 1, errNotMyTurn}, {2, turnTake, 1, nil}, {1, turnTake, 0, errNotMyTurn}, {2, turnEnd, 0, nil}, {1, turnTake, 0, nil},
	} {
		now = now.Add(step.after)
		if err := all.assign(step.member, step.what, now); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v", i, err)
		}
	}
}
