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
type testHost struct{ snapshotsRead bool }

func (*testHost) Leader() uint64                                { return 1 }
func (*testHost) AskTurn(context.Context, uint64, []byte) error { return errNoLeader }
func (*testHost) DiskBusy() bool                                { return false }
func (h *testHost) SnapshotsRead() bool                         { return h.snapshotsRead }
func (*testHost) Defragmenting(bool)                            {}
func (*testHost) Defragmented(time.Duration)                    {}

// fragmentedMachine returns a machine whose state file is mostly free pages.
func fragmentedMachine(t *testing.T) *fsm.Machine {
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
		machine.Command(index, 1, 0, entry)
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
func TestScheduler_waitsForReaders(t *testing.T) {
	host := &testHost{snapshotsRead: true}
	machine := fragmentedMachine(t)
	d := New(Config{ID: 1, Unasked: true, FreeFrom: 1 << 20, Log: zerolog.Nop(), DiskFree: func(string) (int64, error) { return 1 << 40, nil }}, host, machine)
	size := func() int64 {
		total, _, err := machine.Size()
		if err != nil {
			t.Fatal(err)
		}
		return total
	}

	before := size()
	q := newScheduler(d)
	if q.maybeDefragment(t.Context()); size() != before {
		t.Errorf("%d bytes became %d while a snapshot was read", before, size())
	}

	host.snapshotsRead = false
	if q.maybeDefragment(t.Context()); size() >= before/2 {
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
		{1, turnAcquire, 0, nil}, {2, turnAcquire, 0, errNotMyTurn}, {1, turnAcquire, turnTTL - 1, nil}, {2, turnRelease, 0, errNotMyTurn},
		{2, turnAcquire, turnTTL - 1, errNotMyTurn}, {2, turnAcquire, 1, nil}, {1, turnAcquire, 0, errNotMyTurn}, {2, turnRelease, 0, nil}, {1, turnAcquire, 0, nil},
	} {
		now = now.Add(step.after)
		if err := all.assign(step.member, step.what, now); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v", i, err)
		}
	}
}
